package config

import (
	"fmt"
	"testing"
)

// The recursor 127.0.0.11:53 is kept even if the agent listens on port 53 of all addresses, because
// Docker redirects that address to its own name server.
func TestRecursorsBesideDNSOnAllAddresses(t *testing.T) {
	c, err := withFlags("-client=0.0.0.0", "-dns-port=53", "-recursor=127.0.0.1", "-recursor=localhost", "-recursor=::1", "-recursor=127.0.0.11")
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(c.DNS.RecursorHosts); got != "[127.0.0.11:53]" {
		t.Errorf("got %s", got)
	}
}

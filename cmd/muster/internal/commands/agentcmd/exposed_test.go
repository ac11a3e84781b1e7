package agentcmd

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/config"
)

func TestOpenAgentsSaySo(t *testing.T) {
	anywhere, here := netip.MustParseAddr("0.0.0.0"), netip.MustParseAddr("127.0.0.1")
	verified := certs.Config{Internal: certs.Settings{VerifyIncoming: true}}
	ports := config.Ports{Server: 8300}
	for _, c := range []struct {
		name   string
		config config.Config
		says   []string
	}{
		{"as -dev starts it", config.Config{Server: true, BindAddr: here, Ports: ports, HTTPAddrs: []string{"127.0.0.1:8500", "[::1]:8500", "unix:///run/muster"}}, nil},
		{"a client agent for its own machine", config.Config{BindAddr: anywhere, Ports: ports, HTTPAddrs: []string{"127.0.0.1:8500"}}, nil},
		{"a server without TLS", config.Config{Server: true, BindAddr: anywhere, Ports: ports}, []string{"0.0.0.0:8300 can impersonate an agent: set encrypt"}},
		{"HTTP for all", config.Config{Server: true, BindAddr: anywhere, Ports: ports, TLS: verified, HTTPAddrs: []string{"127.0.0.1:8500", "[::]:8500"}},
			[]string{"any client that can reach [::]:8500 can read and change all data: set acl.enabled"}},
		{"HTTP for all with tokens", config.Config{BindAddr: here, ACL: config.ACL{Enabled: true}, HTTPAddrs: []string{"192.0.2.1:8500"}},
			[]string{"tokens and data are sent to 192.0.2.1:8500 in plain text"}},
	} {
		got := exposureWarnings(&c.config)
		if len(got) != len(c.says) {
			t.Errorf("%s: %q", c.name, got)
			continue
		}
		for i, part := range c.says {
			if !strings.Contains(got[i], part) {
				t.Errorf("%s: %q, want %q in it", c.name, got[i], part)
			}
		}
	}
}

package portwatch

import (
	"net/netip"
	"testing"
)

type oneSubnet struct{ Network }

func (oneSubnet) ContainerSubnets() ([]netip.Prefix, error) {
	return []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}, nil
}

func TestOnThisHost(t *testing.T) {
	for addr, want := range map[string]bool{"127.0.0.9": true, "::1": true, "198.51.100.7": true, "203.0.113.7": false} {
		if got := (ThisHost{oneSubnet{}}).Contains(netip.MustParseAddr(addr)); got != want {
			t.Errorf("%s: got %t", addr, got)
		}
	}
}

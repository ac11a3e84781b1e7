package dnsserver

import (
	"testing"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
)

func TestWANAddressOfAnInstance(t *testing.T) {
	const lan = "10.2.0.9"
	for _, c := range []struct{ wan, wanIPv4, want string }{
		{"", lan, lan},
		{"198.51.100.9", lan, "198.51.100.9"},
		{"198.51.100.9", "", "198.51.100.9"},
		{"198.51.100.9", "203.0.113.9", "203.0.113.9"},
		{"", "203.0.113.9", "203.0.113.9"},
	} {
		s := &catalog.Service{Address: lan, TaggedAddresses: map[string]catalog.ServiceAddress{
			tagIPv4: {Address: lan}, tagWAN: {Address: c.wan}, tagWANIPv4: {Address: c.wanIPv4},
		}}
		if got := chooseAddress(wanService(s).Published(new(catalog.Node)), dns.TypeA).ip.String(); got != c.want {
			t.Errorf("wan %q, wan_ipv4 %q: got %s, want %s", c.wan, c.wanIPv4, got, c.want)
		}
	}
}

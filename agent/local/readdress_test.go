package local

import (
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
)

// Each word in registrations is one registration: an address, optionally followed by its tagged
// addresses lan_ipv4 and wan_ipv4. A digit stands for an IPv4 address. want holds the final tagged
// addresses.
func TestNewAddressReplacesDerivedOnes(t *testing.T) {
	for _, c := range []struct{ name, registrations, want string }{
		{"read back and changed", "1 2,1,1", "2,2"},
		{"read back and changed twice", "1 2,1,1 3,2,2", "3,3"},
		{"equal addresses added", "1 1,8,8", "8,8"},
		{"equal addresses added to a new address", "1 2,8,8", "8,8"},
		{"changed to a host name", "1 host,1,1", ","},
		{"changed to IPv6", "1 fd00::1,1,1", ","},
		{"the client's own WAN address", "1,,9 2,1,9", "2,9"},
		{"the client's own addresses", "1,8,8 2,8,8", "8,8"},
		{"the old address on purpose", "1 fd00::1,1", "1,"},
		{"new addresses on purpose", "1 1,8,9", "8,9"},
	} {
		r := open(t, Config{})
		for text := range strings.FieldsSeq(c.registrations) {
			reg := web("web-1")
			reg.Service.TaggedAddresses = map[string]catalog.ServiceAddress{}
			for i, address := range strings.Split(text, ",") {
				if len(address) == 1 {
					address = "10.0.0." + address
				}
				if i == 0 {
					reg.Service.Address = address
				} else if address != "" {
					reg.Service.TaggedAddresses[[]string{"lan_ipv4", "wan_ipv4"}[i-1]] = catalog.ServiceAddress{Address: address, Port: 80}
				}
			}
			add(t, r, reg)
		}
		tagged := r.Services()[0].TaggedAddresses
		expect(t, c.name, strings.ReplaceAll(fmt.Sprint(tagged["lan_ipv4"].Address, ",", tagged["wan_ipv4"].Address), "10.0.0.", ""), c.want)
	}
}

package registration

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
)

// Each occupant is its service name, followed by "!" if it has lost its port, and by "+" if it
// expires. The new instance belongs to the service "api". The host has the address 192.0.2.1.
func TestAbandoned(t *testing.T) {
	const container = "172.17.0.2"
	for _, c := range []struct {
		occupants, address string
		interfacesErr      error
		isRemoved          bool
	}{
		{occupants: "web!+", address: container, isRemoved: true},
		{occupants: "", address: container},
		{occupants: "web+", address: container},
		{occupants: "web!", address: container},
		{occupants: "API!+", address: container},
		{occupants: "web!+ admin", address: container},
		{occupants: "web!+ admin!+", address: container},
		{occupants: "web!+", address: "127.0.0.9"},
		{occupants: "web!+", address: "::1"},
		{occupants: "web!+", address: "192.0.2.1"},
		{occupants: "web!+", address: "::ffff:192.0.2.1"},
		{occupants: "web!+", address: "192.0.2.2", isRemoved: true},
		{occupants: "web!+", address: container, interfacesErr: errors.ErrUnsupported},
	} {
		var occupants []Occupant
		for word := range strings.FieldsSeq(c.occupants) {
			occupants = append(occupants, Occupant{&catalog.Service{Name: strings.Trim(word, "!+")}, strings.Contains(word, "!"), strings.Contains(word, "+")})
		}
		got := Abandoned(&catalog.Service{Name: "api", Address: c.address, Port: 80}, occupants, func() ([]net.Addr, error) {
			return []net.Addr{&net.IPNet{IP: net.ParseIP("192.0.2.1"), Mask: net.CIDRMask(24, 32)}}, c.interfacesErr
		})
		if (got != nil) != c.isRemoved {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestEndpoint(t *testing.T) {
	for _, s := range []catalog.Service{{Port: 80}, {Address: "web.test", Port: 80}, {Address: "192.0.2.1"}} {
		if at := Endpoint(&s); at.IsValid() {
			t.Errorf("%q with port %d: got %v, want none", s.Address, s.Port, at)
		}
	}
}

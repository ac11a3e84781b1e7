package containers

import (
	"slices"
	"testing"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/health"
)

func TestIsOutOfReach(t *testing.T) {
	advertises := func(address string) step { return func(s *scene) { s.host.node = ip(address) } }
	alive := func(address string) gossip.Member { return gossip.Member{Addr: ip(address), Status: gossip.Alive} }
	second := alive("10.0.0.2")
	for name, c := range map[string]struct {
		steps []step
		other gossip.Member
		want  bool
	}{
		"unpublished":           {nil, second, true},
		"crashed":               {[]step{registered, sent("die", "1")}, second, true},
		"published":             {[]step{published("0.0.0.0")}, second, false},
		"published on loopback": {[]step{published("127.0.0.1")}, second, true},
		"published, but chosen": {[]step{published("0.0.0.0"), label(labelNetwork, "default")}, second, true},
		"host network":          {[]step{detached, attached("host", "")}, second, false},
		"routed network":        {[]step{attached("vlan", "10.5.0.2"), label(labelNetwork, "vlan")}, second, false},
		"agent on the network":  {[]step{bridged}, second, false},
		"agent behind NAT":      {[]step{bridged, advertises("10.0.0.1")}, second, true},
		"agents on loopback":    {[]step{advertises("127.0.0.1")}, alive("127.0.0.2"), false},
		"single host":           {nil, alive("10.0.0.1"), false},
		"member on the network": {nil, alive("172.18.0.9"), false},
		"member has left":       {nil, gossip.Member{Addr: second.Addr, Status: gossip.Left}, false},
	} {
		self := gossip.Member{Status: gossip.Alive}
		d := play(t, append(c.steps, func(s *scene) { self.Addr = s.host.node })...)
		if got := IsOutOfReach(&d.instance.Service, self.Addr, slices.Values([]gossip.Member{self, c.other})); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestOnlyAnUnchosenInternalAddressIsHostOnly(t *testing.T) {
	for name, c := range map[string]struct {
		steps []step
		want  string
	}{
		"unpublished": {nil, "172.18.0.0/24"},
		"published":   {[]step{published("0.0.0.0")}, ""},
		"chosen":      {[]step{label(labelNetwork, "default")}, ""},
	} {
		if got := play(t, c.steps...).instance.Service.Meta[health.HostOnlyMeta]; got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

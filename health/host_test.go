package health

import (
	"net/netip"
	"testing"

	"github.com/muster-sd/muster/catalog"
)

func TestInternalAddressIsAvailableOnlyOnItsHost(t *testing.T) {
	for _, c := range []struct {
		subnet, agent string
		want          Reason
	}{
		{"172.18.0.0/16", "10.0.0.2", Unreachable},
		{"172.18.0.0/16", "10.0.0.1", Serving},
		{"172.18.0.0/16", "172.18.0.9", Serving},
		{"172.18.0.0/16", "", Serving},
		{"", "10.0.0.2", Serving},
		{"yes", "10.0.0.2", Serving},
	} {
		e := Entry{Node: &catalog.Node{Address: "10.0.0.1"}, Service: &catalog.Service{Meta: map[string]string{HostOnlyMeta: c.subnet}}, FailOpen: true}
		agent, _ := netip.ParseAddr(c.agent)
		if got := e.baseShare(&Caller{Host: agent}).Reason; got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

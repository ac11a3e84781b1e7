package doctor

import (
	"context"
	"net/netip"
	"testing"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestListenerOfAnotherFamily(t *testing.T) {
	v4, v6, none := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1"), netip.Addr{}
	for name, c := range map[string]struct {
		main, additional netip.Addr
		bound, want      string
	}{
		"IPv4 on 0.0.0.0":                   {v4, none, "0.0.0.0", ""},
		"IPv6 on 0.0.0.0":                   {v6, none, "0.0.0.0", "other-listener!"},
		"IPv6 on ::":                        {v6, none, "::", ""},
		"both on ::":                        {v4, v6, "::", ""},
		"additional IPv6 on 0.0.0.0":        {v4, v6, "0.0.0.0", "other-listener"},
		"additional IPv6 of another host":   {v4, netip.MustParseAddr("2001:db8::2"), "0.0.0.0", ""},
		"neither address is reported twice": {v4, v6, "127.0.0.1", "other-listener!"},
	} {
		detail := local.CheckDetail{Definition: &check.Definition{TCP: "localhost:80"}, Check: &health.Check{Status: health.Passing}}
		in := instance{local.InstanceState{Service: &catalog.Service{Name: "web", Port: 80}, Checks: []local.CheckDetail{detail}}, c.main, c.additional}
		network := hostNetwork{bound: map[int][]netip.Addr{80: {netip.MustParseAddr(c.bound)}}, own: []netip.Addr{v4, v6}}
		expectKinds(t, name, instanceFaults([]instance{in}, c.main, network), c.want)
	}
}

// onlyIPv6 explains every name as that of a healthy service that has no A records.
type onlyIPv6 struct{}

func (onlyIPv6) WhyDNS(context.Context, mvcc.ReadOptions, string, string) (*apitype.DNSReasons, mvcc.Meta, error) {
	return &apitype.DNSReasons{Code: "NOERROR", Text: "query the type AAAA"}, mvcc.Meta{}, nil
}

func TestPastOutageIsNotBlamedOnTheFamily(t *testing.T) {
	faults := faultf(kindDNSMissing, "web.service.consul")
	faults[0].query = "web.service.consul."
	(&Prober{Explainer: onlyIPv6{}}).explainQueries(t.Context(), faults)
	if !faults[0].resolved {
		t.Errorf("the name exists again, but the fault is %+v", faults[0])
	}
}

package doctor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestAdviceFitsTheCause(t *testing.T) {
	lookup := func(client string) []Fault {
		var in Incidents
		r := httptest.NewRequest("GET", "/v1/acl/token/self", nil)
		r.Header.Set("User-Agent", client)
		in.HTTPFailed(r, r.URL.Path, 403, "ACL not found")
		faults, _, _ := in.recent()
		return faults
	}
	failed := func(name string) []Fault {
		var in Incidents
		in.Attach(slog.New(slog.DiscardHandler)).Warn("DNS lookup failed", "name", name, "error", "no answer from a server", incident.DNSFailed.Attr())
		faults, _, _ := in.recent()
		(&Prober{Explainer: forwarder{}}).explainQueries(t.Context(), faults)
		return faults
	}
	election := faultf(kindLogged, "Election timeout reached")
	for name, c := range map[string]struct {
		faults []Fault
		found  []apitype.Finding
		text   string
		want   bool
	}{
		"setup":         {lookup("muster-setup"), nil, "GET", false},
		"unknown token": {lookup("curl"), nil, "GET", true},
		"recursor":      {(&Prober{DNS: forwarder{}}).probeRecursors(t.Context()), nil, "dig @192.0.2.1 -p 54 ", true},
		"external name": {failed("a."), nil, "DNS token", false},
		"internal name": {failed("recursor.consul."), nil, "DNS token", true},
		"missing name":  {faultf(kindDNSMissing, "a.service.consul"), nil, "Correct the name", false},
		"explained":     {election, []apitype.Finding{{Severity: failure, Check: checkNetwork, Kind: kindServerLink.code}}, "Election", false},
		"unexplained":   {election, nil, "Election", true},
	} {
		f := &findings{found: c.found}
		f.checkFaults(Report{Faults: c.faults})
		if got := fmt.Sprint(f.diagnosis()); strings.Contains(got, c.text) != c.want {
			t.Errorf("%s: got %s", name, got)
		}
	}
	for err, want := range map[string]string{"it belongs to cluster a": otherCluster.fix, "certificate is valid for a": installFix, "timed out": "network"} {
		if got, _ := (server{id: "a", err: errors.New(err)}).fault("b", "b"); !strings.Contains(got.Fix, want) {
			t.Errorf("%s: got %s", err, got.Fix)
		}
	}
}

// forwarder is a fake DNS server whose recursor does not respond.
type forwarder struct{ DNSServer }

func (forwarder) TestRecursors(context.Context) map[string]string {
	return map[string]string{"192.0.2.1:54": "no answer"}
}

func (forwarder) WhyDNS(_ context.Context, _ mvcc.ReadOptions, name, _ string) (*apitype.DNSReasons, mvcc.Meta, error) {
	if strings.HasSuffix(name, ".consul.") {
		return &apitype.DNSReasons{Code: "SERVFAIL"}, mvcc.Meta{}, nil
	}
	return &apitype.DNSReasons{}, mvcc.Meta{}, nil
}

func TestLostDataIsListedBeforeItsEffects(t *testing.T) {
	var f findings
	f.checkReport(Report{Node: "a", Tokens: TokenFaults{AgentInvalid: true}, Cache: CacheReport{Held: []heldName{{Node: "b"}}}})
	if got := f.diagnosis().Findings; len(got) != 2 || got[0].Check != checkCache {
		t.Errorf("got %+v", got)
	}
}

package doctor

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/api"
)

func TestAdviceFitsTheCause(t *testing.T) {
	policy := Fault{Kind: "client-failed", Detail: "1s ago, GET /v1/acl/policy/name/* from 192.0.2.1 got 404: Not Found"}
	token := Fault{Kind: "client-denied", Detail: "1s ago, GET /v1/acl/token/self from 192.0.2.1 got 403: ACL not found"}
	election := faultf("logged", "Election timeout reached")
	for name, c := range map[string]struct {
		faults []Fault
		found  []api.Finding
		text   string
		want   bool
	}{
		"setup":         {[]Fault{policy, token}, nil, "GET", false},
		"unknown token": {[]Fault{token}, nil, "GET", true},
		"recursor":      {faultf("recursor", "192.0.2.1:54: no answer"), nil, "dig @192.0.2.1 -p 54 ", true},
		"external name": {faultf("dns-failed", "name=a., error=no answer from 192.0.2.1:53"), nil, "DNS token", false},
		"internal name": {faultf("dns-failed", "name=recursor., error=ACL not found"), nil, "DNS token", true},
		"missing name":  {faultf("dns-missing", "a.service.consul"), nil, "Correct the name", false},
		"explained":     {election, []api.Finding{{Severity: failure, Check: checkNetwork}}, "Election", false},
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

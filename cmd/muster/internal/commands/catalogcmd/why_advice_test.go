package catalogcmd

import (
	"bufio"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/api/client"
)

func TestWhyAndStatusNameTheSameGap(t *testing.T) {
	began := &client.Assessment{Began: time.Unix(1, 0)}
	for want, e := range map[string]examination{
		"not examined: denied": {NotExamined: "denied"},
		"Not c1.":              {Diagnosis: &client.Diagnosis{Verdict: began, Unchecked: []client.Unchecked{{Reason: "Not c1."}}}},
		"":                     {Diagnosis: &client.Diagnosis{Verdict: began, Causes: []client.FindingGroup{{Kind: "service-down"}}}},
	} {
		v, err := e.judge(&client.Overview{Raw: []byte(`{"KnownLeader": true, "Totals": {"Down": 1}}`)})
		if err != nil || v.Headline != "1 service is down" {
			t.Fatalf("got %+v, %v; want the verdict on the overview", v, err)
		}
		if _, err := e.judge(new(client.Overview)); err == nil {
			t.Error("an overview without its response was judged")
		}
		if got := e.gap(); !strings.Contains(got, want) || got != strings.Join(v.NotExamined, "") || (got == "") != (want == "") {
			t.Errorf("why has %q, and status %q; want %q", got, v.NotExamined, want)
		}
	}
}

func TestWhyExplainsRemovalsOfFileServices(t *testing.T) {
	for endpoint, want := range map[string]string{
		reloadEndpoint:    "removed by a reload of agent n1.",
		fileSweepEndpoint: "returns only with a reload or restart. Run on n1: muster reload",
	} {
		var out strings.Builder
		r := &whyReport{out: bufio.NewWriter(&out)}
		r.removed(&client.Instance{Node: "n1", Changes: []*client.Change{{Kind: "removed", Origin: client.Origin{Node: "n1", Endpoint: endpoint}}}})
		r.out.Flush()
		if !strings.Contains(out.String(), want) {
			t.Errorf("got %q, want %q", &out, want)
		}
	}
}

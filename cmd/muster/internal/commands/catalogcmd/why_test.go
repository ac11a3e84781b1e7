package catalogcmd

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// whyTime is the current time from the point of view of the canned responses in this file.
var whyTime = time.Date(2026, 11, 21, 3, 10, 0, 0, time.UTC)

// whyInstanceJSON returns the JSON for an instance in an explanation, with the given fields added
// to the defaults.
func whyInstanceJSON(t *testing.T, fields string) string {
	t.Helper()
	text := `{"Node":"n1","ServiceID":"web-1","Address":"10.0.0.1","Port":80,
		"DNS":{"Default":{"Answered":true,"Weight":1},"Configured":{"Answered":true,"Weight":1}},"Passing":{"Answered":true},
		"Registered":{"Index":12,"Time":"2026-11-21T01:00:00Z","Origin":{"Node":"n1","Address":"10.0.0.7:4711","Endpoint":"PUT /v1/agent/service/register"}}` + fields + `}`
	// The given fields can repeat default fields, in which case the decoder uses the last
	// occurrence. Check that the result is valid JSON.
	var check map[string]any
	if err := json.Unmarshal([]byte(text), &check); err != nil {
		t.Fatalf("%v:\n%s", err, text)
	}
	return text
}

// failing returns the JSON fields of an instance that is unavailable because of one critical check.
func failing(check string) string {
	return `,"DNS":{"Default":{"Answered":false,"Checks":["c"]},"Configured":{"Answered":false,"Checks":["c"]}},"Passing":{"Answered":false,"Checks":["c"]},
		"Checks":[{"CheckID":"other","Status":"passing"},{"CheckID":"c","Name":"c","Scope":"service","Status":"critical",
		"Turned":{"Index":40,"Time":"2026-11-21T03:05:48Z"},"Written":{"Index":41,"Origin":{"Node":"n1","Endpoint":"anti-entropy"}},"ReportedBy":"n1"` + check + `}]`
}

func whyJSON(registered, removed []string, more string) string {
	return fmt.Sprintf(`{"Service":"web","Datacenter":"dc1","Agent":"n1","Instances":[%s],"Removed":[%s],
		"History":{"Begins":10,"Time":"2026-11-21T00:00:00Z","Text":"history begins at index 10"}%s}`,
		strings.Join(registered, ","), strings.Join(removed, ","), more)
}

// whyText returns the text that "muster why" prints for the response body.
func whyText(t *testing.T, body string, changes int) string {
	t.Helper()
	var a client.Explanation
	if err := json.Unmarshal([]byte(body), &a); err != nil {
		t.Fatal(err)
	}
	report := (&whyRunner{}).newReport(&a)
	report.now, report.changes = whyTime, changes
	var out strings.Builder
	if err := report.print(&out); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestWhyText(t *testing.T) {
	const end = "\nThe history begins at index 10 (2026-11-21 00:00:00 UTC); earlier changes are unknown.\n"
	const registered = "  Registered:  2h10m ago, at 2026-11-21 01:00:00 UTC, by 10.0.0.7:4711 via agent n1 (PUT /v1/agent/service/register).\n"
	changes := `,"Changes":[
		{"Index":40,"Time":"2026-11-21T03:05:48Z","Origin":{"Node":"n1","Endpoint":"anti-entropy"},"Kind":"check turned","CheckID":"c","Fields":[{"Field":"Status","Before":"passing","After":"critical"}]},
		{"Index":30,"Time":"2026-11-20T03:10:00Z","Origin":{"Node":"n1","Address":"a:1","Endpoint":"PUT /v1/x"},"Kind":"changed","Fields":[{"Field":"Tags","After":"v1"},{"Field":"Port","Before":"80","After":"81"},{"Field":"Kind","Before":"k"}]},
		{"Index":12,"Time":"2026-11-18T01:10:00Z","Origin":{"Node":"n1","Endpoint":"anti-entropy"},"Kind":"registered","Fields":[]}]`
	text := whyText(t, whyJSON([]string{
		whyInstanceJSON(t, changes),
		whyInstanceJSON(t, `,"ServiceID":"web-2"`+failing(`,"Type":"http","Action":"test the check's target from n1","Output":"connection\n refused\u001b[1m"`)+changes+`,
			"Removal":[{"At":"2026-11-21T03:12:00Z","Text":"check c has been critical"},{"At":null,"Text":"or never"}],
			"Local":{"Synced":false,"Flaps":7,"FlapWindow":"10m0s","Checks":[{"CheckID":"c","Kind":"http","Interval":"10s","Output":"refused now","LastRun":"2026-11-21T03:09:59Z","NextRun":"2026-11-21T03:10:09Z","OutputDue":"2026-11-21T03:11:00Z"}]}`),
		whyInstanceJSON(t, `,"ServiceID":"web-3","Registered":{"Index":3,"Time":null,"Origin":null,"Unknown":"history begins at index 10"}`+
			failing(`,"Action":"no agent runs this check","Turned":{"Time":null,"Unknown":"history begins at index 10"},"Written":{"Index":4,"Origin":null,"Unknown":"history begins at index 10"},"ReportedBy":""`)),
	}, []string{`{"Node":"n9","ServiceID":"web-9","Address":"10.0.0.9","Changes":[{"Index":39,"Time":"2026-11-21T03:00:00Z","Kind":"removed with node","Origin":{"Node":"n1","Endpoint":"leader"}}]}`},
		`,"RemovedCut":true`), 2)
	want := `web: 1 of 3 instances are available.

web-2 on n1 (10.0.0.1:80) is UNAVAILABLE.
  Why:         check c of the service is critical, for 4m12s, since 2026-11-21 03:05:48 UTC.
  Output:      refused now
  Reported:    by agent n1.
  Action:      test the check's target from n1; the next run is in 9s, at 2026-11-21 03:10:09 UTC.
  Flaps:       its checks changed status 7 times within 10m0s.
  Note:        the agent has not yet synced its latest changes to the catalog.
  Note:        the latest output of check c will be synced to the catalog in 1m0s, at 2026-11-21 03:11:00 UTC.
  Removal:     in 2m0s, at 2026-11-21 03:12:00 UTC: check c has been critical.
  Removal:     or never.
` + registered + `  Last changes:
    4m12s ago, index 40: check c turned critical, by agent n1
    1d0h ago, index 30: changed Tags v1; Port from 80 to 81; Kind removed (was k), by a:1 via agent n1 (PUT /v1/x)
    To see more, add -changes=3.

web-3 on n1 (10.0.0.1:80) is UNAVAILABLE.
  Why:         check c of the service is critical, since before index 10, where the history begins.
  Reported:    at index 4; origin unknown: the history begins at index 10.
  Action:      no agent runs this check.
  Registered:  at index 3; origin unknown: the history begins at index 10.

web-1 on n1 (10.0.0.1:80) is available.
` + registered + `  Last change: 4m12s ago, index 40: check c turned critical, by agent n1

Recently removed:
  web-9 on n9 (10.0.0.9): 10m0s ago, index 39: removed with node, by agent n1 (leader).
  Earlier removals are omitted.
` + end
	if text != want {
		t.Errorf("got\n%s\nwant\n%s", text, want)
	}
}

func TestWhyOmitsTheFirstPassFromFlaps(t *testing.T) {
	for _, c := range []struct {
		initial, status string
		flaps           int
		shown           bool
	}{
		{"critical", "passing", 1, false},
		{"critical", "passing", 3, true},
		{"critical", "critical", 2, false}, // one crash after the start
		{"critical", "critical", 1, false},
		{"critical", "passing", 2, true}, // the start is older than the window
		{"passing", "passing", 1, false},
		{"passing", "passing", 2, true},
	} {
		local := fmt.Sprintf(`,"Local":{"Synced":true,"Flaps":%d,"Checks":[{"CheckID":"c","Flaps":%[1]d,"InitialStatus":%q,"Status":%q}]}`, c.flaps, c.initial, c.status)
		if text := whyText(t, whyJSON([]string{whyInstanceJSON(t, local)}, nil, ""), 5); strings.Contains(text, "Flaps:") != c.shown {
			t.Errorf("%+v: got\n%s", c, text)
		}
	}
}

func TestWhyTextInParts(t *testing.T) {
	warned := `,"Passing":{"Answered":false,"Checks":["c"]},"Checks":[{"CheckID":"c","Name":"disk","Scope":"node","Status":"warning","Turned":{"Time":"2026-11-21T03:09:00Z"}}]`
	for _, c := range []struct {
		name   string
		fields string
		more   string
		want   []string // lines in the text
	}{
		{"one that answers", "", "", []string{"web: the only instance is available."}},
		{"a warning", warned, "", []string{"web: the only instance is available (with ?passing: 0).", "  Note:        ?passing excludes it because of the check below.",
			"  Why:         check c (disk) of the node is warning, for 1m0s, since 2026-11-21 03:09:00 UTC."}},
		{"only_passing", failing(`,"Status":"warning","Type":"http"`) + `,"DNS":{"Default":{"Answered":true,"Weight":1},"Configured":{"Answered":false,"Checks":["c"]}}`, `,"OnlyPassing":true`,
			[]string{"web: the only instance is unavailable; agent n1 sets dns_config.only_passing."}},
		{"weight 0", `,"DNS":{"Default":{"Answered":true},"Configured":{"Answered":true,"Weight":0}}`, "", []string{"  Note:        its weight is 0: it is listed last and has weight 0 in SRV records."}},
		{"weight 5", `,"Weights":{"Passing":5,"Warning":1},"DNS":{"Default":{"Answered":true},"Configured":{"Answered":true,"Weight":5}}`, "", []string{"  Note:        its weight is 5."}},
		{"host name", `,"DNS":{"Default":{"Answered":true},"Configured":{"Answered":true,"Weight":1},"Remark":"a host name"}`, "", []string{"  Note:        a host name."}},
		{"notes and an action", failing(`,"Notes":"new disk","Action":"repair\u001b it"`), "", []string{"  Notes:       new disk", `  Action:      repair\x1b it.`}},
		{"rejected update", `,"Local":{"Refused":true,"Rejection":{"Cause":"no token","Fix":"set one"}}`, "", []string{"  Note:        the catalog may be out of date: no token.", "  Action:      set one."}},
		{"frozen bridge", `,"Removal":[{"Text":"never","Frozen":true}]`, "", []string{"  Removal:     never."}},
		{"reported by somebody else", failing(`,"Written":{"Index":4,"Origin":{"Node":"n1","Address":"10.0.0.8:1","Endpoint":"PUT /v1/catalog/register"}}`), "",
			[]string{"  Reported:    by 10.0.0.8:1 via agent n1 (PUT /v1/catalog/register)."}},
		{"long output", failing(`,"Output":"` + strings.Repeat("é", shownOutput+1) + `"`), "", []string{"  Output:      " + strings.Repeat("é", shownOutput) + " ..."}},
		{"what would harm a terminal", failing(`,"Output":"a\u001b[2J\nb"`) + `,"Node":"n\u001b1"`, "", []string{`  Output:      a\x1b[2J\nb`, `web-1 on n\x1b1 (10.0.0.1:80) is UNAVAILABLE.`}},
	} {
		t.Run(c.name, func(t *testing.T) {
			text := whyText(t, whyJSON([]string{whyInstanceJSON(t, c.fields)}, nil, c.more), 5)
			for _, line := range c.want {
				if !strings.Contains("\n"+text, "\n"+line+"\n") {
					t.Errorf("no line\n%s\nin\n%s", line, text)
				}
			}
			if strings.ContainsAny(text, "\x1b") {
				t.Errorf("an escape sequence in\n%q", text)
			}
		})
	}
	if text := whyText(t, whyJSON(nil, []string{`{"Node":"n9","ServiceID":"web-9"}`}, ""), 5); !strings.HasPrefix(text, "web: no instances remain registered.\n\nRecently removed:\n  web-9 on n9 (): cause unknown.\n") {
		t.Errorf("a service without instances:\n%s", text)
	}
}

func TestWhyCommand(t *testing.T) {
	good, bad := whyInstanceJSON(t, ""), whyInstanceJSON(t, `,"Node":"n2"`+failing(""))
	const byID = "GET /v1/catalog/services?filter=ServiceID+%3D%3D+%60web%60&stale="
	unknown := `No instance of the service "web" is known, and none was removed lately: history begins at index 10`
	for _, test := range []struct {
		name      string
		args      []string
		requested string
		give      clitest.Response
		code      int
		out       string // how standard output begins
		err       string
	}{
		{"one of two answers", []string{"why", "web"}, "GET /v1/catalog/why/web", clitest.Response{Body: whyJSON([]string{good, bad}, nil, "")}, 0, "web: 1 of 2 instances are available", ""},
		{"none answers", []string{"why", "web"}, "GET /v1/catalog/why/web", clitest.Response{Body: whyJSON([]string{bad}, nil, "")}, 1, "web: the only instance is unavailable.", ""},
		{"all are gone", []string{"why", "web"}, "GET /v1/catalog/why/web", clitest.Response{Body: whyJSON(nil, []string{`{"Node":"n1"}`}, "")}, 1, "web: no instances remain registered.", ""},
		{"one node", []string{"why", "-node=N2", "web"}, "GET /v1/catalog/why/web", clitest.Response{Body: whyJSON([]string{good, bad}, nil, "")}, 1, "web on N2: the only instance is unavailable.", ""},
		{"no such node", []string{"why", "-node=n3", "web"}, "GET /v1/catalog/why/web", clitest.Response{Body: whyJSON([]string{good, bad}, nil, "")}, 2, "",
			`web has no current or recently removed instance on node "n3": history begins at index 10.`},
		{"stale, elsewhere", []string{"why", "-stale", "-datacenter=dc2", "a/b"}, "GET /v1/catalog/why/a%2Fb?dc=dc2&stale=", clitest.Response{Body: whyJSON([]string{good}, nil, "")}, 0, "web: the only instance is available.", ""},
		{"unknown", []string{"why", "web"}, "GET /v1/catalog/why/web", clitest.Response{Status: 404, Body: unknown}, 2, "", unknown + "."},
		{"not of this version", []string{"why", "web"}, "GET /v1/catalog/why/web", clitest.Response{Status: 404, Body: "Invalid URL path"}, 1, "", `cannot explain the service "web": `},
		{"no leader", []string{"why", "web"}, "GET /v1/catalog/why/web", clitest.Response{Status: 500, Body: "No cluster leader"}, 1, "", "No cluster leader"},
		{"something else", []string{"why", "web"}, "GET /v1/catalog/why/web", clitest.Response{Body: "no JSON"}, 1, "", "cannot decode the response: "},
		{"unknown form", []string{"why", "-format=xml", "web"}, "", clitest.Response{}, 1, "", `not "xml"`},
		{"changes below zero", []string{"why", "-changes=-1", "web"}, "", clitest.Response{}, 1, "", "got -1"},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, map[string]clitest.Response{test.requested: test.give, byID: {Body: "{}"}})
			got := runLine("", clitest.ConnectTo(stub, 1, test.args)...)
			if got.Code != test.code || !strings.HasPrefix(got.Out, test.out) || (test.out == "") != (got.Out == "") || !strings.Contains(got.Err, test.err) || (test.err == "") != (got.Err == "") {
				t.Errorf("got %d\n%s\n%s\nwant %d %q %q", got.Code, got.Out, got.Err, test.code, test.out, test.err)
			}
			if test.give.Status == 500 {
				test.requested += ", GET /v1/agent/discovery-cache"
			}
			if test.give.Body == unknown {
				test.requested += ", " + byID + ", GET /v1/agent/services, GET /v1/catalog/services?stale="
			}
			if requested := strings.Join(slices.DeleteFunc(stub.Lines(), func(line string) bool { return strings.Contains(line, "recent=") }), ", "); requested != test.requested {
				t.Errorf("asked %q, want %q", requested, test.requested)
			}
		})
	}
	t.Run("JSON", func(t *testing.T) {
		stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/catalog/why/web": {Body: whyJSON([]string{good, whyInstanceJSON(t, `,"Node":"n2","Later":{"A":[1]}`)}, nil, "")}})
		got := runLine("", clitest.ConnectTo(stub, 1, []string{"why", "-format=json", "-node=n2", "web"})...)
		var a struct {
			Answering int
			Instances []struct {
				Node  string
				Later struct{ A []int }
			}
			Removed []any
		}
		if err := json.Unmarshal([]byte(got.Out), &a); err != nil || got.Code != 0 {
			t.Fatalf("%d %v\n%s", got.Code, err, got.Out)
		}
		// The output must preserve fields that this version does not know, such as Later.
		if a.Answering != 1 || len(a.Instances) != 1 || a.Instances[0].Node != "n2" || len(a.Instances[0].Later.A) != 1 || a.Removed == nil {
			t.Errorf("got %+v", a)
		}
	})
}

func TestWhyLeadsToARuleWithWeightZero(t *testing.T) {
	const action = `  Action:      if it should get traffic, change the rule or remove it with "muster traffic unset". To list the rules, run: muster traffic show `
	for _, c := range []struct{ name, fields, want string }{
		{"rule", `,"Service":"web","Traffic":{"Drained":true}`, action + "web\n"},
		{"unusual name", `,"Service":"-a b","Traffic":{"Drained":true}`, action + "-- '-a b'\n"},
		{"drain", `,"Service":"web","Traffic":{"Drained":true},"Drains":[{"Node":"n1"}]`, ""},
		{"canary", `,"Service":"web","Traffic":{"Text":"a canary"}`, ""},
	} {
		got := whyText(t, whyJSON([]string{whyInstanceJSON(t, c.fields)}, nil, ""), 5)
		if !strings.Contains(got, c.want) || c.want == "" && strings.Contains(got, "traffic unset") {
			t.Errorf("%s: want the action %q in:\n%s", c.name, c.want, got)
		}
	}
}

package catalogcmd

import (
	"flag"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/api/client"
)

func TestReadiness(t *testing.T) {
	for _, c := range []struct {
		agent, kind, interval, found string
		seconds                      int64
		obstacle, warning            string
	}{
		{"responded", "http", "5m", "passed", 0, "", ""},
		{"responded", "http", "1s", "pending", 999, "has not passed since", ""},
		{"responded", "http", "1s", "failed", 999, "is a failure", ""},
		{"responded", "http", "1s", "", 999, "no agent reports", ""},
		{"responded", "alias", "", "unverifiable", 0, "", "no check can tell"},
		{"responded", "", "", "", 0, "", "no check can tell"},
		{"silent", "http", "1s", "", 999, "does not respond", ""},
		{"unsupported", "http", "10s", "", 60, "can take 1m1s", ""},
		{"unsupported", "script", "10s", "", 61, "can take 2m1s", ""},
		{"unsupported", "http", "10s", "", 61, "", "at most 3"},
		{"unsupported", "ttl", "", "", 0, "", "no check can tell"},
		{"none", "", "", "", 0, "", "no check can tell"},
	} {
		r := readiness{
			instance: "web", instances: []string{"web"}, registered: true, seen: map[string]time.Time{},
			agentResults: &client.DrainChecks{Agent: c.agent},
			checks: []catalogCheck{
				{CheckID: "disk", Status: "passing", Type: "script", Interval: "1h"},
				{CheckID: "drain", ServiceID: "web", Status: "critical", Type: "drain"},
				{CheckID: "up", ServiceID: "web", Status: "passing", Type: c.kind, Interval: c.interval},
			},
		}
		if c.found != "" {
			r.agentResults.Checks = map[string]string{"up": c.found}
		}
		r.judge(time.Unix(0, 0))
		obstacle, warnings := r.judge(time.Unix(c.seconds, 0))
		matches := func(got, want string) bool { return (got == "") == (want == "") && strings.Contains(got, want) }
		if !matches(obstacle, c.obstacle) || len(warnings) > 1 || !matches(strings.Join(warnings, ""), c.warning) {
			t.Errorf("%+v: got %q, %q", c, obstacle, warnings)
		}
	}
}

func TestRefusalQuotesTheCheck(t *testing.T) {
	r := readiness{checks: []catalogCheck{{CheckID: "up", Status: "critical", Output: "503\nno database\x1b"}}}
	if got, want := r.reportedObstacle(), `check "up" is critical: 503 no database\x1b`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOnlyANewWarningIsRejected(t *testing.T) {
	for _, c := range []struct {
		before, stored, owner string
		fresh                 []string
		obstacle              string
	}{
		{"passing", "passing", "web", nil, ""},
		{"passing", "warning", "web", nil, "did not have before"},
		{"passing", "passing", "web", []string{"up"}, "did not have before"},
		{"warning", "warning", "web", []string{"up"}, ""},
		{"critical", "warning", "web", []string{"up"}, ""},
		{"passing", "warning", "", nil, ""},
		{"", "warning", "web", nil, ""},
		{"", "passing", "web", nil, ""},
	} {
		r := readiness{
			instance: "web", registered: true, seen: map[string]time.Time{}, checks: []catalogCheck{{CheckID: "up", ServiceID: c.owner, Status: c.stored}},
			agentResults: &client.DrainChecks{Agent: "responded", Checks: map[string]string{"up": "passed"}, Warnings: c.fresh},
		}
		if c.before != "" {
			r.before = []catalogCheck{{CheckID: "other", Status: "warning"}, {CheckID: "up", Status: c.before}}
		}
		got, warnings := r.judge(time.Unix(0, 0))
		if (got == "") != (c.obstacle == "") || !strings.Contains(got, c.obstacle) {
			t.Errorf("%+v: got %q", c, got)
		}
		if strings.Contains(strings.Join(warnings, ""), "before the drain is unknown") != (c.before == "" && c.stored == "warning") {
			t.Errorf("%+v: got the warnings %q", c, warnings)
		}
	}
}

func TestOnlyALastingErrorMakesTheEarlierStatusUnknown(t *testing.T) {
	for status, unknown := range map[int]bool{http.StatusGone: true, http.StatusInternalServerError: false, http.StatusTooManyRequests: false} {
		agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		defer agent.Close()
		r, flags := new(undrainRunner), flag.NewFlagSet("", flag.ContinueOnError)
		r.Define(flags)
		if err := flags.Parse([]string{"-http-addr=" + agent.URL, "-node=n1"}); err != nil {
			t.Fatal(err)
		}
		if checks, isFinal := r.checksAt(time.Now()); (checks == nil) != unknown || isFinal != unknown {
			t.Errorf("status %d: got %#v, %v", status, checks, isFinal)
		}
	}
}

func TestNewUnknownStatusIsAnObstacle(t *testing.T) {
	for before, want := range map[string]string{
		"passing":  `check "disk" has an unknown status ("CRITICAL") that it did not have before the drain`,
		"CRITICAL": "",
	} {
		r := readiness{
			registered: true, seen: map[string]time.Time{}, agentResults: &client.DrainChecks{Agent: "none"},
			checks: []catalogCheck{{CheckID: "disk", Status: "CRITICAL"}}, before: []catalogCheck{{CheckID: "disk", Status: before}},
		}
		if got, _ := r.judge(time.Unix(0, 0)); got != want {
			t.Errorf("after %s: got %q, want %q", before, got, want)
		}
	}
}

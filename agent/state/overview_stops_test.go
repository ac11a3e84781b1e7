package state

import (
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

func TestGracefulStopIsNoFailure(t *testing.T) {
	reports := func(id string, status health.Status, output string) any {
		return checkOn("a", "db-a", id, status, output)
	}
	passes, warns := reports("db-a", health.Passing, ""), reports("db-a", health.Warning, "")
	fails, failsAgain := reports("db-a", health.Critical, "refused"), reports("db-a", health.Critical, "timeout")
	stop, leave := &catalog.Deregister{Node: "a", ServiceID: "db-a"}, &catalog.Deregister{Node: "a"}
	for name, c := range map[string]struct {
		commands     []any // each takes a second
		lost, failed bool
	}{
		"at once":                  {[]any{fails, stop}, false, false},
		"at the end of the period": {[]any{fails, stopPeriod - time.Second, stop}, false, false},
		"after the period":         {[]any{fails, stopPeriod, stop}, true, true},
		"reaped":                   {[]any{fails, check.MinDeregisterAfter - 10*time.Second, stop}, true, true}, // the failure's sync was late
		"after a warning":          {[]any{warns, time.Hour, fails, stop}, false, false},
		"with a new output":        {[]any{fails, failsAgain, stop}, false, false},
		"with a late new output":   {[]any{fails, time.Hour, failsAgain, stop}, true, true},
		"after an earlier failure": {[]any{fails, time.Hour, passes, fails, stop}, false, false},
		"beside a longer failure":  {[]any{reports("other", health.Passing, ""), fails, time.Hour, reports("other", health.Critical, "x"), stop}, true, true},
		"never available":          {[]any{fails, stop, instanceOf("db", "a", health.Critical, "refused"), failsAgain, stop}, true, true},
		"with its host":            {[]any{fails, leave}, true, false},
		"with a failed host":       {[]any{gossipOf("a", health.Critical), leave}, true, true},
	} {
		l := overviewAfter(t, append([]any{&catalog.Deregister{Node: "b"}}, c.commands...)...)
		if got := l.View().Removals(); len(got) != 1 || got[0].Lost != c.lost || got[0].Failed != c.failed {
			t.Errorf("%s: got %+v, want Lost %t and Failed %t", name, got, c.lost, c.failed)
		}
		if left := l.View().history.failures; len(left) > 0 {
			t.Errorf("%s: %v remain", name, left)
		}
	}
}

func TestOverlappingStopsAreNoCrashLoop(t *testing.T) {
	var stopping, replacing []any
	for _, node := range []string{"a", "b", "c"} {
		stopping = append(stopping, instanceOf("web", node, health.Critical, "refused"))
		replacing = append(replacing, &catalog.Deregister{Node: node, ServiceID: "web-" + node}, instanceOf("web", node, health.Critical, ""))
	}
	if overviewAfter(t, append(stopping, replacing...)...).View().Restarts("web") {
		t.Error("the deployment counts as a crash loop")
	}
}

package check

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
)

func TestStreakFinding(t *testing.T) {
	// In each case, the runs begin at the times 0, 1, 2 and so on. Only the runs that began after
	// time 1 count.
	for _, c := range []struct {
		runs   string
		needed int
		want   Finding
	}{
		{"", 0, Pending},
		{"passing passing", 0, Pending},
		{"passing critical", 0, Pending},
		{"passing passing critical", 0, Failed},
		{"passing critical warning", 0, Warned},
		{"passing critical warning passing", 0, Passed},
		{"passing passing passing", 1, Passed},
		{"passing passing passing", 2, Pending},
		{"passing critical passing passing", 2, Passed},
		{"passing critical passing critical passing", 2, Pending},
	} {
		var s streak
		for i, status := range strings.Fields(c.runs) {
			s.add(time.Unix(int64(i), 0), health.Status(status))
		}
		if got := s.finding(time.Unix(1, 0), c.needed); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestRecheckRunsUntilTheCheckPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := &slowStarter{up: func(since time.Duration) bool { return since < 5*time.Second || since >= 12*time.Second }}
		r := target.start(t, Definition{Interval: 5 * time.Minute, FailuresBeforeCritical: 9, SuccessBeforePassing: 2}, false)
		time.Sleep(10 * time.Second)
		since := time.Now()
		var found []Finding
		for range 50 {
			time.Sleep(130 * time.Millisecond)
			found = append(found, r.Recheck(since, 0))
		}
		if runs := target.seconds(); !slices.Equal(runs, []int{0, 10, 11, 12, 13}) || !slices.Equal(slices.Compact(found), []Finding{Pending, Failed, Pending, Passed}) {
			t.Errorf("got runs at %v, and %v", runs, found)
		}
	})
}

func TestRecheckStartsNoCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &poller{interval: 1000 * time.Hour}
		p.start(false)
		defer p.stop()
		_, before := p.schedule()
		found := p.recheck(time.Now(), time.Second)
		if _, next := p.schedule(); found != Pending || next != before {
			t.Errorf("got %s, and the next run at %v instead of %v", found, next, before)
		}
	})
}

func TestRecheckTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, err := startCheck(Definition{TTL: time.Minute}, Options{Observer: observer{}, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Stop()
		since := time.Now()
		for _, c := range []struct {
			status health.Status
			age    time.Duration
			want   Finding
		}{{health.Passing, 1, Pending}, {health.Critical, 1, Failed}, {health.Warning, 1, Warned}, {health.Passing, time.Hour, Failed}} {
			r.Update(c.status, "")
			time.Sleep(c.age)
			if got := r.Recheck(since, 0); got != c.want {
				t.Errorf("%+v: got %s", c, got)
			}
		}
	})
}

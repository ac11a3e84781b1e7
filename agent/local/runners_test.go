package local

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/sys/errno"
)

// targets simulates the targets of TCP checks, and records when each was first dialed.
type targets struct {
	listening, hanging atomic.Bool

	mu    sync.Mutex
	first map[string]time.Time
}

func (s *targets) dial(ctx context.Context, _, address string) (net.Conn, error) {
	s.mu.Lock()
	if s.first == nil {
		s.first = map[string]time.Time{}
	}
	if s.first[address].IsZero() {
		s.first[address] = time.Now()
	}
	s.mu.Unlock()
	if s.hanging.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if !s.listening.Load() {
		to, _ := netip.ParseAddrPort(address)
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: errno.Refused}
	}
	conn, peer := net.Pipe()
	return conn, peer.Close()
}

// perSecond returns the number of checks that are scheduled to run in each of the coming seconds.
func perSecond(r *Registry) (counts []int) {
	for _, c := range r.checks {
		_, next := c.runner.Schedule()
		second := int(time.Until(next) / time.Second)
		for len(counts) <= second {
			counts = append(counts, 0)
		}
		counts[second]++
	}
	return counts
}

// rarely returns a TCP check whose interval is so long that only early runs and retries happen
// during a test.
func rarely(n int) check.Definition {
	return check.Definition{ID: fmt.Sprint("c", n), Name: "c", TCP: fmt.Sprint("192.0.2.1:", n), Interval: 100 * 365 * 24 * time.Hour}
}

func settle(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestFirstRunsAreSpread(t *testing.T) {
	for _, c := range []struct {
		about                           string
		count, seconds, mostInOneSecond int
		reload, scripts                 bool
	}{
		{"a reload", 1000, 5, 300, true, false},
		{"a large reload", 4000, 10, 550, true, false},
		{"as many scripts", 4000, 20, 300, true, true},
		{"separate registrations", 600, 3, 500, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := open(t, Config{EnableScriptChecks: true, Network: dialFunc(new(targets).dial)})
			defer running(r, newFakeCatalog())()
			synctest.Wait()
			var all []check.Definition
			for n := range c.count {
				d := rarely(n + 1)
				if c.scripts {
					d.TCP, d.ScriptArgs = "", []string{"true"}
				}
				if all = append(all, d); !c.reload {
					if err := r.AddCheck(t.Context(), authorizer, d); err != nil {
						t.Fatal(err)
					}
				}
			}
			if c.reload {
				if err := r.Load(nil, all); err != nil {
					t.Fatal(err)
				}
			}
			if got := perSecond(r); len(got) != c.seconds || slices.Max(got) > c.mostInOneSecond {
				t.Errorf("%s: first runs per second %v, want %d s of at most %d", c.about, got, c.seconds, c.mostInOneSecond)
			}
		})
	}
}

func TestEarlierChecksDelayNoLaterOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var apps targets
		r := open(t, Config{Network: dialFunc(apps.dial)})
		defer running(r, newFakeCatalog())()
		for n := range 20 {
			add(t, r, web(fmt.Sprint("web-", n), rarely(n+1)))
			if settle(2 * startStagger); len(apps.first) != n+1 {
				t.Fatalf("check %d has not run at once", n)
			}
		}
	})
}

func TestWhichChecksRunEarly(t *testing.T) {
	register := func(status health.Status, n int) func(*testing.T, *Registry) {
		return func(t *testing.T, r *Registry) {
			d := rarely(n)
			d.ID, d.Status = "c", status
			add(t, r, web("web-1", d))
		}
	}
	for _, c := range []struct {
		about   string
		before  func(*testing.T, *Registry) // while the agent is stopped
		after   func(*testing.T, *Registry)
		wantRun bool
	}{
		{"registered as critical", nil, register("", 1), true},
		{"registered as passing", nil, register(health.Passing, 1), false},
		{"registered as warning", nil, register(health.Warning, 1), false},
		{"a new target of a passing check", nil, func(t *testing.T, r *Registry) {
			register(health.Passing, 1)(t, r)
			register("", 2)(t, r)
		}, true},
		{"critical before the start", register("", 1), nil, true},
		{"passing before the start", register(health.Passing, 1), nil, true},
		{"passing and registered again", nil, func(t *testing.T, r *Registry) {
			register(health.Passing, 1)(t, r)
			register("", 1)(t, r)
		}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var apps targets
			r := open(t, Config{Network: dialFunc(apps.dial)})
			if c.before != nil {
				c.before(t, r)
			}
			defer running(r, newFakeCatalog())()
			synctest.Wait()
			if c.after != nil {
				c.after(t, r)
			}
			if settle(5 * time.Second); (len(apps.first) > 0) != c.wantRun {
				t.Errorf("%s: dialed %v, want a run: %v", c.about, apps.first, c.wantRun)
			}
		})
	}
}

// When an application registers again after a crash, its critical check is retried without waiting
// for the interval.
func TestRegisteringAgainRetriesACriticalCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var apps targets
		r := open(t, Config{Network: dialFunc(apps.dial)})
		defer running(r, newFakeCatalog())()
		add(t, r, web("web-1", rarely(1)))
		settle(10 * time.Minute)
		apps.listening.Store(true)
		if err := r.Load(nil, nil); err != nil {
			t.Fatal(err)
		}
		settle(time.Minute)
		expect(t, "after a reload", states(r), "c1=critical")
		add(t, r, web("web-1", rarely(1)))
		settle(time.Second)
		expect(t, "after the registration", states(r), "c1=passing")
	})
}

func TestRemovalWaitsForAResult(t *testing.T) {
	for _, reload := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var apps targets
			apps.hanging.Store(true)
			r := open(t, Config{Network: dialFunc(apps.dial)})
			defer running(r, newFakeCatalog())()
			synctest.Wait()
			d := rarely(1)
			d.Timeout, d.DeregisterCriticalServiceAfter = 10*time.Minute, 2*time.Minute
			if !reload {
				add(t, r, web("web-1", d))
			} else if err := r.Load([]check.Registration{web("web-1", d)}, nil); err != nil {
				t.Fatal(err)
			}
			settle(11*time.Minute + 50*time.Second)
			expect(t, "less than the limit after the first result", ids(r), "web-1")
			if !reload {
				add(t, r, web("web-1", d))
				settle(11*time.Minute + 50*time.Second)
				expect(t, "less than the limit after the result that follows a registration", ids(r), "web-1")
			}
			settle(time.Minute)
			expect(t, "after the limit", ids(r), "")
		})
	}
}

func TestCheckThatMayNoLongerRunFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		folder, cat := t.TempDir(), newFakeCatalog()
		script := check.Definition{ID: "s", ScriptArgs: []string{"true"}, Interval: time.Second, Status: health.Passing, DeregisterCriticalServiceAfter: time.Minute}
		add(t, open(t, Config{DataDir: folder, EnableScriptChecks: true}), web("web-1", script))
		r := open(t, Config{DataDir: folder, EnableLocalScripts: true, Metrics: onRun{do: func(string, health.Status, time.Duration) { t.Error("the script has run") }}})
		stop := running(r, cat)
		for range 2 { // after the start, and after a reload
			settle(5 * time.Minute)
			expect(t, "the instance", ids(r)+" "+states(r), "web-1 s=critical")
			if got := cat.output("s"); !strings.Contains(got, "enable_script_checks") {
				t.Errorf("the output is %q", got)
			}
			if err := r.Load(nil, nil); err != nil {
				t.Fatal(err)
			}
		}
		stop()
		expect(t, "with scripts enabled again", states(open(t, Config{DataDir: folder, EnableScriptChecks: true})), "s=critical")
	})
}

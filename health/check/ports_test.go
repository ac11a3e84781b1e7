package check

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/sys/errno"
)

// fakePorts is a [PortWatcher] whose changes come from the test.
type fakePorts struct {
	mu      sync.Mutex
	active  int
	ups     int              // number of watches that were started with isUp
	targets []netip.AddrPort // the targets of the latest watch
	changed func(PortChange)
}

func (f *fakePorts) Watch(targets []netip.AddrPort, isUp bool, changed func(PortChange)) func() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.active++
	if isUp {
		f.ups++
	}
	f.targets = targets
	f.changed = changed
	return sync.OnceFunc(func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.active--
	})
}

func (f *fakePorts) report(change PortChange) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changed(change)
}

func (f *fakePorts) watched() []netip.AddrPort {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.targets
}

// portStory runs a TCP check with an interval of 1,000 s against an application that the test controls.
type portStory struct {
	fakePorts
	began time.Time

	stateMu sync.Mutex
	ready   bool
	latency time.Duration // delay of a response, after its outcome was decided
	portResults
}

type portResults struct {
	runs     []string // the times of the runs
	statuses []string // the changes, with their times
	status   health.Status
}

func (s *portStory) results() portResults {
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	return s.portResults
}

func startPortStory(t *testing.T, d Definition, firstWithin time.Duration) *portStory {
	s := &portStory{began: time.Now(), ready: true}
	d.TCP = "127.0.0.1:80"
	d.Interval = 1000 * time.Second
	r, err := startCheck(d, Options{FirstWithin: firstWithin, Ports: s, Network: dialFunc(s.dial), Observer: observer{notify: s.notify}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		r.Stop()
		if s.active != 0 {
			t.Errorf("%d watches remain after Stop", s.active)
		}
	})
	return s
}

func (s *portStory) now() string {
	return fmt.Sprint(time.Since(s.began).Round(time.Millisecond).Seconds())
}

func (s *portStory) dial(context.Context, string, string) (net.Conn, error) {
	s.stateMu.Lock()
	s.runs = append(s.runs, s.now())
	ready, latency := s.ready, s.latency
	s.stateMu.Unlock()
	time.Sleep(latency)
	if !ready {
		return nil, errno.Refused
	}
	conn, peer := net.Pipe()
	return conn, peer.Close()
}

func (s *portStory) notify(status health.Status, _ string) {
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	if status != s.status {
		s.status = status
		s.statuses = append(s.statuses, s.now()+" "+string(status))
	}
}

// at sleeps until the given second after the start of the scenario, and then applies the
// space-separated events.
func (s *portStory) at(second float64, events string) {
	time.Sleep(time.Until(s.began.Add(time.Duration(second * float64(time.Second)))))
	synctest.Wait()
	for event := range strings.FieldsSeq(events) {
		s.stateMu.Lock()
		switch event {
		case "up", "down":
			s.ready = event == "up"
		case "slow":
			s.latency = 2 * time.Second
		}
		s.stateMu.Unlock()
		change, ok := map[string]PortChange{
			"close": {Closed: true}, "open": {Opened: true}, "restart": {Closed: true, Opened: true},
			"delayed-close": {Closed: true, Delay: time.Second},
		}[event]
		if ok {
			s.report(change)
		}
	}
	synctest.Wait()
}

func TestCheckFollowsItsPort(t *testing.T) {
	type steps map[int]string // events by second
	for _, c := range []struct {
		name           string
		d              Definition
		steps          steps
		runs, statuses string // after the first, which passes at 0
	}{
		{name: "crash and return", steps: steps{10: "down close", 20: "up open"}, runs: "10 20", statuses: "10 critical, 20 passing"},
		{name: "the result decides", steps: steps{10: "close"}, runs: "10"},
		{name: "delay", steps: steps{10: "down delayed-close"}, runs: "11", statuses: "11 critical"},
		{name: "opening confirms a success", steps: steps{10: "open"}},
		{name: "closing confirms a failure", steps: steps{10: "down close", 20: "close"}, runs: "10", statuses: "10 critical"},
		{name: "listening but not ready", steps: steps{10: "down close", 20: "open", 22: "up"},
			runs: "10 20 21 23", statuses: "10 critical, 23 passing"},
		{name: "restart between two lists", steps: steps{10: "down restart", 12: "up"}, runs: "10 11 13", statuses: "10 critical, 13 passing"},
		{name: "a second start is retried quickly again", steps: steps{10: "down restart", 20: "restart", 22: "up"},
			runs: "10 11 13 17 20 21 23", statuses: "10 critical, 23 passing"},
		{name: "a crash after a start is not retried", steps: steps{10: "restart", 20: "down close"}, runs: "10 20", statuses: "20 critical"},
		{name: "the sixth return waits for its turn", steps: steps{
			1: "down close", 2: "up open", 3: "down close", 4: "up open", 5: "down close", 6: "up open",
			7: "down close", 8: "up open", 9: "down close", 10: "up open", 11: "down close", 12: "up open", 13: "open",
		}, runs: "1 2 3 4 5 6 7 8 9 10 11 22", statuses: "1 critical, 2 passing, 3 critical, 4 passing, 5 critical, 6 passing, " +
			"7 critical, 8 passing, 9 critical, 10 passing, 11 critical, 22 passing"},
		{name: "crash during a run", steps: steps{10: "slow close", 11: "down close"}, runs: "10 12", statuses: "14 critical"},
		{name: "crash during a run that fails", steps: steps{10: "slow down close", 11: "close"}, runs: "10", statuses: "12 critical"},
		{name: "success_before_passing", d: Definition{SuccessBeforePassing: 3}, steps: steps{10: "down close", 20: "up open"},
			runs: "10 20 21 22", statuses: "10 critical, 22 passing"},
		{name: "success_before_passing after a slow start", d: Definition{SuccessBeforePassing: 3}, steps: steps{10: "down close", 20: "open", 22: "up"},
			runs: "10 20 21 23 24 25", statuses: "10 critical, 25 passing"},
		{name: "failures_before_critical hides a slow restart", d: Definition{FailuresBeforeCritical: 2},
			steps: steps{10: "down close", 11: "open", 30: "up"}, runs: "10"},
		{name: "and one between two lists", d: Definition{FailuresBeforeCritical: 2}, steps: steps{10: "down restart", 30: "up"}, runs: "10"},
		{name: "a warning ends early", d: Definition{FailuresBeforeWarning: 1, FailuresBeforeCritical: 3},
			steps: steps{10: "down close", 11: "up open"}, runs: "10 11", statuses: "10 warning, 11 passing"},
		{name: "retries do not turn it critical", d: Definition{FailuresBeforeWarning: 1, FailuresBeforeCritical: 3},
			steps: steps{10: "down close", 11: "open"}, runs: "10 11", statuses: "10 warning"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startPortStory(t, c.d, 1)
				// The scenario must end before a regular run. Such a run comes at a random time, but
				// at least minSpreadWait after the previous run.
				seconds := int(minSpreadWait.Seconds())
				if c.runs != "" {
					seconds += 10 // all these cases have a run in second 10 or later
				}
				for second := range seconds {
					s.at(float64(second), c.steps[second])
				}
				runs, statuses := strings.Join(s.results().runs[1:], " "), strings.Join(s.results().statuses[1:], ", ")
				if passed := strings.Count(strings.Join(s.results().statuses, " "), "passing"); s.ups != passed {
					t.Errorf("the watcher was told of %d starts, want %d", s.ups, passed)
				}
				if runs != c.runs || statuses != c.statuses {
					t.Errorf("runs at %q and statuses %q, want %q and %q", runs, statuses, c.runs, c.statuses)
				}
			})
		})
	}
}

func TestPortThatClosesAfterEachClient(t *testing.T) {
	type step struct {
		second float64
		events string
	}
	learning := []step{{0.1, "down close"}, {1, "up open"}, {1.1, "down close"}, {2, "up open"}}
	for name, c := range map[string]struct {
		// isConfirmed means that the port has also closed after a regular run, before the steps.
		isConfirmed bool
		steps       []step
		want        string
	}{
		"the instance stays":                {false, nil, ""},
		"a later closing is a crash":        {true, []step{{5, "down close"}}, ", 5 critical"},
		"the closing after the next run":    {true, []step{{5, "close"}, {5.1, "down close"}, {6, "up open"}, {7, "down"}}, ""},
		"a pause that never ends":           {true, []step{{5, "close"}, {5.1, "down close"}}, ", 15.1 critical"},
		"a run that has left the port open": {true, []step{{5, "close"}, {6, "close"}, {6.1, "down close"}}, ", 6.1 critical"},
		"another client":                    {true, []step{{7, "down close"}, {8, "up open"}, {8.1, "down close"}, {9, "up open"}}, ", 7 critical, 8 passing"},
		"an early client":                   {false, []step{{5, "down close"}, {6, "up open"}, {6.1, "down close"}, {7, "up open"}}, ", 5 critical, 6 passing"},
		"a crash loop": {false, []step{{3, "down close"}, {4, "up open"}, {4.1, "down close"}, {5, "up open"}, {5.1, "down close"}},
			", 3 critical, 4 passing, 4.1 critical, 5 passing, 5.1 critical"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := startPortStory(t, Definition{}, 1)
			for _, step := range learning {
				s.at(step.second, step.events)
			}
			if c.isConfirmed {
				for runs := len(s.results().runs); len(s.results().runs) == runs; synctest.Wait() {
					time.Sleep(ownCloseWindow / 2)
				}
				s.began = time.Now()
				s.at(0, "down close")
				s.at(1, "up open")
			}
			for _, step := range append(c.steps, step{25, ""}) {
				s.at(step.second, step.events)
			}
			if got, want := strings.Join(s.results().statuses, ", "), "0 passing, 0.1 critical, 1 passing"+c.want; got != want {
				t.Errorf("%s: got %q, want %q", name, got, want)
			}
		})
	}
}

// After a relapse, the successes must be an interval apart. A target that has then been stable for
// long enough returns quickly again.
func TestCrashLoopGetsNoQuickReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startPortStory(t, Definition{SuccessBeforePassing: 3}, 1)
		for _, second := range []float64{10, 20, 6000} {
			s.at(second, "down close")
			s.at(second+1, "up open")
		}
		s.at(6010, "")
		const want = "0 passing, 10 critical, 13 passing, 20 critical, 2021 passing, 6000 critical, 6003 passing"
		if got := strings.Join(s.results().statuses, ", "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestCheckFollowsItsPortBeforeItsFirstRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startPortStory(t, Definition{}, 0)
		s.at(0, "down close")
		if want := []string{"0 critical"}; !slices.Equal(s.results().statuses, want) {
			t.Errorf("statuses %q, want %q", s.results().statuses, want)
		}
		if patient := startPortStory(t, Definition{FailuresBeforeCritical: 2}, 0); len(patient.watched()) > 0 {
			t.Error("a restart could cause the first run, which ignores the thresholds")
		}
	})
}

func TestCrashLoopCausesFewRuns(t *testing.T) {
	for name, cycle := range map[string][2]string{"seen down": {"down close", "up open"}, "never seen down": {"restart", "restart"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startPortStory(t, Definition{}, 1)
				for tenth := 1; tenth <= 6000; tenth++ {
					s.at(float64(tenth)/10, cycle[tenth%2])
				}
				if runs := len(s.results().runs); runs < 60 || runs > 180 {
					t.Errorf("%d runs in ten minutes, want 6 to 18 a minute", runs)
				}
				if changes := len(s.results().statuses); changes > 60 {
					t.Errorf("%d status changes in ten minutes", changes)
				}
				for _, end := range []struct {
					events string
					want   health.Status
				}{{"up restart", health.Passing}, {"down close", health.Critical}} {
					s.at(time.Since(s.began).Seconds(), end.events)
					s.at((time.Since(s.began) + openRunInterval).Seconds(), "")
					if s.results().status != end.want {
						t.Errorf("the check is %s after %q", s.results().status, end.events)
					}
				}
			})
		})
	}
}

func TestEarlyRunWaitsInTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &portStory{began: time.Now(), ready: true}
		queued := make(chan func(context.Context) bool, 2)
		r, err := startCheck(Definition{TCP: "127.0.0.1:80", Interval: time.Hour}, Options{
			FirstWithin: 1, Ports: s, Network: dialFunc(s.dial), Observer: observer{notify: s.notify},
			Queue: queueFunc(func(_ context.Context, run func(context.Context) bool) func() { queued <- run; return func() {} }),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Stop()
		(<-queued)(t.Context())
		s.at(10, "down close")
		s.at(11, "close")
		if len(queued) != 1 || len(s.results().runs) != 1 {
			t.Fatalf("%d queued runs and runs at %q, want one of each", len(queued), s.results().runs)
		}
		(<-queued)(t.Context())
		if s.results().status != health.Critical {
			t.Errorf("the check is %s", s.results().status)
		}
	})
}

func TestWatchedAddresses(t *testing.T) {
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	server := httptest.NewServer(http.RedirectHandler(other.URL, http.StatusFound))
	defer server.Close()
	own := netip.MustParseAddrPort(server.Listener.Addr().String())
	byName := fmt.Sprint("localhost:", own.Port())
	for name, c := range map[string]struct {
		d       Definition
		follows bool
	}{
		"HTTP with a redirect": {Definition{HTTP: "http://" + byName}, true},
		"TCP":                  {Definition{TCP: byName}, true},
		"gRPC":                 {Definition{GRPC: byName + "/orders"}, true},
		"H2PING":               {Definition{H2PING: own.String()}, true},
		"UDP":                  {Definition{UDP: own.String(), Timeout: time.Millisecond}, false},
	} {
		t.Run(name, func(t *testing.T) {
			ports, atStart, ran := new(fakePorts), make(chan []netip.AddrPort), make(chan struct{}, 1)
			c.d.Interval = time.Hour
			r, err := startCheck(c.d, Options{
				FirstWithin: 1, Ports: ports, Observer: observer{notify: func(health.Status, string) { ran <- struct{}{} }},
				Queue: queueFunc(func(ctx context.Context, run func(context.Context) bool) func() {
					go func() { atStart <- ports.watched(); run(ctx) }()
					return func() {}
				}),
			})
			if err != nil {
				t.Fatal(err)
			}
			defer r.Stop()
			before := <-atStart
			<-ran
			for _, got := range [][]netip.AddrPort{before, ports.watched()} {
				otherPort := slices.ContainsFunc(got, func(a netip.AddrPort) bool { return a.Port() != own.Port() })
				if slices.Contains(got, own) != c.follows || otherPort {
					t.Errorf("the check of %v watches %v", own, got)
				}
			}
		})
	}
}

func TestProxyIsNotWatched(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer proxy.Close()
	d := Definition{HTTP: "http://app.invalid/"}
	probe, ports := newHTTPChecker(&d, nil, DefaultOutputMaxSize), newPortFollower(&d, &Options{Ports: new(fakePorts)})
	probe.client.Transport.(guardedTransport).Proxy = func(*http.Request) (*url.URL, error) { return url.Parse(proxy.URL) }
	found := (&dialingChecker{probe, dialer{ports: ports}}).check(t.Context())
	if found.status != health.Passing || len(ports.dialed) != 0 {
		t.Errorf("the check is %s (%s), and watches %v", found.status, found.output, ports.dialed)
	}
}

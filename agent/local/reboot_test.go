package local

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

// host keeps an agent's data directory, catalog and check targets across its restarts.
type host struct {
	targets
	folder  string
	catalog *fakeCatalog
	files   []check.Registration
	stop    func()
	// loadTime is how long the agent's process runs before it creates its registry.
	loadTime time.Duration
}

func newHost(t *testing.T, files ...check.Registration) *host {
	h := &host{folder: t.TempDir(), catalog: newFakeCatalog(), files: files, stop: func() {}}
	h.listening.Store(true)
	t.Cleanup(func() { h.stop() })
	return h
}

// start replaces the running agent with one that sees the given boot ID.
func (h *host) start(t *testing.T, boot string) *Registry {
	t.Helper()
	h.stop()
	h.catalog.wrote()
	started := time.Now()
	time.Sleep(h.loadTime)
	r, err := newRegistry(Config{Node: testNode, Started: started, DataDir: h.folder, Network: dialFunc(h.dial), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	r.boot = boot
	if err := r.Load(h.files, nil); err != nil {
		t.Fatal(err)
	}
	h.stop = running(r, h.catalog)
	synctest.Wait()
	return r
}

// takeDialed returns the number of addresses that were dialed since its last call.
func (h *host) takeDialed() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	defer clear(h.first)
	return len(h.first)
}

// listed returns the statuses in the catalog.
func (h *host) listed(t *testing.T) string {
	checks, _, err := h.catalog.NodeChecks(t.Context(), mvcc.ReadOptions{}, &health.NodeChecks{Node: testNode.Name})
	if err != nil {
		t.Fatal(err)
	}
	var all []string
	for _, c := range checks {
		all = append(all, c.ID+"="+string(c.Status))
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

func TestRebootEndsPassingResults(t *testing.T) {
	const all = "alias=S api=S file-alias=S file=S initially-passing=S"
	for _, c := range []struct {
		name  string
		boots []string
		want  string
	}{
		{"a restart", []string{"1", "1"}, "passing"},
		{"a reboot", []string{"1", "2"}, "critical"},
		{"a restart after a reboot", []string{"1", "2", "2"}, "passing"},
		{"an upgrade from records without a boot ID", []string{"", "1"}, "passing"},
		{"a reboot after that upgrade", []string{"", "1", "2"}, "critical"},
		{"a host without a boot ID", []string{"1", ""}, "passing"},
	} {
		synctest.Test(t, func(t *testing.T) {
			probe := func(id string, status health.Status) check.Registration {
				return web(id, check.Definition{ID: id, TCP: "192.0.2.1:80", Interval: time.Hour, Status: status})
			}
			h := newHost(t, probe("file", ""), aliasOf("file-alias", "file"))
			r := h.start(t, c.boots[0])
			for _, service := range []check.Registration{probe("api", ""), probe("initially-passing", health.Passing), aliasOf("alias", "api")} {
				add(t, r, service)
			}
			settle(time.Hour)
			for _, boot := range c.boots[1 : len(c.boots)-1] {
				h.start(t, boot)
				settle(time.Second)
			}
			passing := strings.ReplaceAll(all, "S", "passing")
			expect(t, "before "+c.name, h.listed(t), passing)

			h.hanging.Store(true)
			h.start(t, c.boots[len(c.boots)-1])
			settle(time.Second)
			expect(t, "before the first results after "+c.name, h.listed(t), strings.ReplaceAll(all, "S", c.want))
			if wrote := h.catalog.wrote(); c.want == "passing" && strings.Contains(wrote, "critical") {
				t.Errorf("after %s, the catalog got %s", c.name, wrote)
			}
		})
	}
}

// After a reboot, the initial status from a configuration file is not a result, so it must not
// replace a failure in the catalog.
func TestRebootKeepsAFailureInTheCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := rarely(1)
		d.Status = health.Passing
		h := newHost(t, web("web-1", d))
		h.listening.Store(false)
		h.start(t, "1")
		settle(time.Second)
		h.hanging.Store(true)
		h.start(t, "2")
		settle(time.Second)
		expect(t, "the catalog", h.listed(t), "c1=critical")
	})
}

func TestInstanceReturnsSoonAfterAReboot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, d := newHost(t), rarely(1)
		d.FailuresBeforeCritical = 3
		add(t, h.start(t, "1"), web("web-1", d))
		settle(time.Second)
		h.listening.Store(false)
		h.start(t, "2")
		settle(2 * time.Second)
		expect(t, "before the application runs", h.listed(t), "c1=critical")
		h.listening.Store(true)
		settle(2 * time.Second)
		expect(t, "once it runs", h.listed(t), "c1=passing")
	})
}

func TestThresholdsAfterARestart(t *testing.T) {
	for _, c := range []struct {
		name                           string
		successes, failures            int
		status                         health.Status
		ran, wasUp, isUp, file, reboot bool
		want                           string // after 20 s, and after each further interval
	}{
		{name: "no thresholds", ran: true, wasUp: true, want: "critical critical critical"},
		{name: "failures_before_critical", failures: 3, ran: true, wasUp: true, want: "passing passing critical"},
		{name: "an initial status", failures: 3, status: health.Passing, want: "passing passing passing"},
		{name: "a check from a file", failures: 3, ran: true, wasUp: true, file: true, want: "passing passing critical"},
		{name: "that after a reboot", failures: 3, ran: true, wasUp: true, file: true, reboot: true, want: "critical critical critical"},
		{name: "a first success", successes: 3, ran: true, isUp: true, want: "passing passing passing"},
	} {
		synctest.Test(t, func(t *testing.T) {
			h, d := newHost(t), rarely(1)
			d.SuccessBeforePassing, d.FailuresBeforeCritical, d.Status = c.successes, c.failures, c.status
			if c.ran {
				d.Interval = time.Minute
			}
			h.listening.Store(c.wasUp)
			if c.file {
				h.files = append(h.files, web("web-1", d))
				h.start(t, "1")
			} else {
				add(t, h.start(t, "1"), web("web-1", d))
			}
			settle(time.Second)
			h.listening.Store(c.isUp)
			r := h.start(t, map[bool]string{false: "1", true: "2"}[c.reboot])
			var got []string
			for _, wait := range []time.Duration{20 * time.Second, 41 * time.Second, time.Minute} {
				settle(wait)
				got = append(got, string(r.Check("c1").Status))
			}
			expect(t, c.name, strings.Join(got, " "), c.want)
		})
	}
}

// An application can restart together with its agent without a reboot, as the containers of one
// project do. Its failed check must then be retried quickly.
func TestApplicationThatRestartsWithItsAgentIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t)
		add(t, h.start(t, "1"), web("web-1", rarely(1)))
		settle(time.Second)
		h.listening.Store(false)
		h.start(t, "1")
		settle(2 * time.Second)
		expect(t, "before the application runs", h.listed(t), "c1=critical")
		h.listening.Store(true)
		settle(2 * time.Second)
		expect(t, "once it runs", h.listed(t), "c1=passing")
	})
}

func TestFirstRunsAfterARestartAreSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t)
		r := h.start(t, "1")
		for i := range 3 {
			service := web(fmt.Sprint("web-", i))
			for n := range 200 {
				service.Checks = append(service.Checks, rarely(200*i+n+1))
			}
			add(t, r, service)
		}
		settle(maxFirstDelay)
		h.takeDialed()
		h.start(t, "1")
		settle(time.Second)
		early := h.takeDialed()
		settle(2 * time.Second)
		if all := early + h.takeDialed(); early > 300 || all != 600 {
			t.Errorf("%d checks ran within 1 s and %d within 3 s, want at most 300 and all 600", early, all)
		}
	})
}

func TestCriticalChecksRunAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t)
		r := open(t, Config{DataDir: h.folder})
		add(t, r, web("web-1", rarely(1), rarely(2)))
		r.runners.recordResult("c1", health.Critical, "refused", false)
		h.start(t, r.boot)
		settle(time.Second)
		expect(t, "a failed check, and one without a result", h.listed(t), "c1=passing c2=passing")
	})
}

// A script would fail if it ran before its application had started, and is not retried.
func TestScriptWithADeclaredStatusIsNotRunEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, Config{EnableLocalScripts: true})
		script := check.Definition{ID: "script", ScriptArgs: []string{"false"}, Interval: 100000 * time.Hour, Status: health.Passing}
		if err := r.Load([]check.Registration{web("web-1", script), aliasOf("alias", "web-1")}, nil); err != nil {
			t.Fatal(err)
		}
		defer running(r, newFakeCatalog())()
		settle(time.Minute)
		expect(t, "the checks", states(r), "alias=passing script=passing")
	})
}

// The declared status delays a script's first run. If the catalog then turns out to have a failure,
// the check must not stay critical for its whole interval.
func TestScriptRunsSoonIfItsDeclaredStatusIsDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, Config{EnableLocalScripts: true})
		script := check.Definition{ID: "script", ScriptArgs: []string{"true"}, Interval: 100000 * time.Hour, Status: health.Passing}
		if err := r.Load([]check.Registration{web("web-1", script)}, nil); err != nil {
			t.Fatal(err)
		}
		cat := newFakeCatalog()
		cat.checks["script"] = &health.Check{ID: "script", ServiceID: "web-1", Status: health.Critical}
		defer running(r, cat)()
		synctest.Wait()
		expect(t, "the check", states(r), "script=critical")
		if _, next := r.checks["script"].runner.Schedule(); time.Until(next) > time.Minute {
			t.Errorf("the check runs in %v", time.Until(next))
		}
	})
}

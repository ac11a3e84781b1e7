package local

import (
	"bufio"
	"cmp"
	"context"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/sys/vfs"
)

// The tests in this file try rules that users rely on against all short sequences of events, such
// as results, reloads, restarts and outages of the servers. They observe the catalog, because DNS
// answers from it.

// These are the rules for a check that runs at an interval. A run that passes or warns is a
// success. [monitor.accept] lists the exceptions.
const (
	ruleCatalogAgrees        = "the catalog has the agent's status"
	ruleOnlySuccessImproves  = "only a success improves the status"
	ruleOnlyFailureWorsens   = "only a failure or a warning worsens the status"
	ruleFailuresMakeCritical = "enough failures in a row make the check critical"
	ruleFailuresEndPassing   = "enough failures in a row end the passing status"
	ruleSuccessesMakePassing = "enough successes in a row make the check passing"
	ruleFewerFailures        = "fewer failures do not make the check critical"
	ruleFewerSuccesses       = "fewer successes do not end the critical status"
	ruleCrashGrace           = "a crashed instance stays for the intervals that its threshold allows"
	ruleNextRun              = "the next run is at most an interval away"
	ruleNoPostponement       = "an unchanged definition postpones no run"
	ruleMaintenanceLasts     = "maintenance mode lasts until it is turned off"
	ruleAliasOfUnavailable   = "the alias of an unavailable instance is critical"
	ruleAliasOfAvailable     = "the alias of an available instance has its status"
)

// These are the rules for a TTL check. For an instance that was registered over HTTP, the TTL also
// starts over when the instance is registered again. A restart of the agent has the same effect here,
// because the tested TTL is shorter than [reportGrace].
const (
	ruleReportApplies      = "a report applies at once, and lasts for the TTL"
	ruleReportExpires      = "a report lasts no longer than the TTL"
	ruleOnlyReportImproves = "only a report improves the status"
	ruleAliasOfTTL         = "the alias has the instance's status"
)

// These are the rules for deregister_critical_service_after. Its time starts over when the agent
// restarts, or the instance is registered again over HTTP.
const (
	ruleNoEarlyRemoval = "an instance is removed only if it was critical for the whole time"
	ruleRemoval        = "an instance that was critical for the whole time is removed"
)

const defaultDepth = 2

var depth = flag.Int("depth", defaultDepth, "the number of events in the sequences that the property tests try; a larger number also tries more thresholds")

// explore calls play for the sequences of up to -depth events, shortest first, each time in a new
// scene. play returns a summary of the state at the end. A sequence is not extended if another
// sequence has reached the same state, or if the summary is empty. explore reports each broken rule
// with the shortest sequence that breaks it.
func explore(t *testing.T, events []string, play func(*scene, []string) (state string)) {
	seen, broken, count := map[string]bool{"": true}, map[string]string{}, 0
	level := [][]string{nil}
	for range *depth {
		var next [][]string
		for _, before := range level {
			for _, event := range events {
				sequence := append(slices.Clip(before), event)
				synctest.Test(t, func(t *testing.T) {
					w := &scene{t: t, folder: t.TempDir(), catalog: newFakeCatalog(), stop: func() {}, broken: map[string]bool{}}
					defer func() { w.stop() }()
					state := play(w, sequence)
					for rule := range w.broken {
						broken[rule] = cmp.Or(broken[rule], strings.Join(w.history, ", "))
					}
					if count++; len(w.broken) == 0 && !seen[state] {
						seen[state], next = true, append(next, sequence)
					}
				})
			}
		}
		level = next
	}
	t.Logf("%d sequences, %d states, of which %d are not extended", count, len(seen), len(level))
	for _, rule := range slices.Sorted(maps.Keys(broken)) {
		t.Errorf("%s: %s", rule, broken[rule])
	}
}

// scene holds an agent with the instance "web-1", whose check is "c", and the instance's application.
type scene struct {
	t       *testing.T
	folder  string
	catalog *fakeCatalog
	agent   *Registry
	stop    func()
	boot    int

	def                         check.Definition
	inFile, aliased             bool
	inMaintenance, serversAreUp bool
	// hasRead is set if the agent has read the catalog since its start.
	hasRead bool

	mu          sync.Mutex
	code        int             // the application's HTTP status
	results     []health.Status // the runs that the test has not looked at yet
	portChanged func(check.PortChange)

	history []string // the events so far, for the report of a broken rule
	broken  map[string]bool
}

func (w *scene) must(err error) {
	if err != nil {
		w.t.Fatal(w.history, err)
	}
}

// require records that a rule is broken, unless it holds.
func (w *scene) require(holds bool, rule string) {
	if !holds {
		w.broken[rule] = true
	}
}

func (w *scene) dial(context.Context, string, string) (net.Conn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	conn, peer := net.Pipe()
	go func(code int) {
		defer peer.Close()
		if _, err := http.ReadRequest(bufio.NewReader(peer)); err == nil {
			fmt.Fprintf(peer, "HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n", code)
		}
	}(w.code)
	return conn, nil
}

func (w *scene) respond(code int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.code = code
}

func (w *scene) ran(_ string, status health.Status, _ time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.results = append(w.results, status)
}

func (w *scene) takeResults() []health.Status {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer func() { w.results = nil }()
	return w.results
}

func (w *scene) Watch(_ []netip.AddrPort, _ bool, changed func(check.PortChange)) func() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.portChanged = changed
	return func() {}
}

func (w *scene) files() (all []check.Registration) {
	if w.inFile {
		all = append(all, web("web-1", w.def))
	}
	if w.aliased {
		all = append(all, aliasOf("alias", "web-1"))
	}
	return all
}

// begin starts the first agent, and defines the instance.
func (w *scene) begin() {
	w.serversAreUp = true
	w.restart()
	w.define()
}

// define reloads the instance's file, or registers the instance over HTTP.
func (w *scene) define() {
	if w.inFile {
		w.must(w.agent.Load(w.files(), nil))
	} else {
		w.must(w.agent.AddService(w.t.Context(), authorizer, web("web-1", w.def), false))
	}
	synctest.Wait()
}

// unsyncedDisk skips syncs, which would take most of the time of these tests.
type unsyncedDisk struct{ vfs.OS }

func (unsyncedDisk) SyncDir(string) error { return nil }

func (d unsyncedDisk) OpenFile(path string, flag int) (vfs.File, error) {
	file, err := d.OS.OpenFile(path, flag)
	return unsyncedFile{file}, err
}

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error { return nil }

func (w *scene) restart() {
	w.stop()
	r, err := newRegistry(Config{Node: testNode, DataDir: w.folder, Disk: unsyncedDisk{}, BootID: fmt.Sprint(w.boot), Network: dialFunc(w.dial), Ports: w, Metrics: onRun{do: w.ran},
		Logger: slog.New(slog.DiscardHandler)})
	w.must(err)
	w.must(r.Load(w.files(), nil))
	w.agent, w.stop, w.hasRead = r, sync.OnceFunc(running(r, w.catalog)), w.serversAreUp
	synctest.Wait()
}

// do makes an event happen that does not depend on the kind of check. It takes no time.
func (w *scene) do(event string) {
	switch event {
	case "define":
		w.define()
	case "reload":
		w.must(w.agent.Load(w.files(), nil))
	case "maintenance":
		w.inMaintenance = !w.inMaintenance
		w.must(w.agent.SetServiceMaintenance(w.t.Context(), authorizer, "web-1", w.inMaintenance, ""))
	case "restart":
		w.restart()
	case "reboot":
		w.boot++
		w.restart()
	case "leave": // the servers remove the node while its agent restarts
		w.stop()
		down := w.catalog.down
		w.catalog = newFakeCatalog()
		w.catalog.setDown(down)
		w.restart()
	case "servers": // the servers stop or return
		w.serversAreUp = !w.serversAreUp
		if w.catalog.setDown(&mvcc.Error{Code: mvcc.NoLeader}); w.serversAreUp {
			w.catalog.setDown(nil)
			w.hasRead = true
			loop.Wake(w.agent.table.due)
		}
	default:
		w.t.Fatal("unknown event", event)
	}
	synctest.Wait()
}

// listed returns the status of a check in the catalog. A missing check keeps its instance out of
// discovery, as a critical one does.
func (w *scene) listed(id string) health.Status {
	w.catalog.mu.Lock()
	defer w.catalog.mu.Unlock()
	if c := w.catalog.checks[id]; c != nil {
		return c.Status
	}
	return health.Critical
}

// state summarizes what can affect the future statuses.
func (w *scene) state() string {
	out := fmt.Sprint(w.inMaintenance, w.serversAreUp, len(w.catalog.checks), w.hasRead)
	for _, id := range []string{"c", "alias"} {
		c := w.agent.checks[id]
		if c == nil {
			continue
		}
		out += fmt.Sprint(" ", w.listed(id), " ", c.row.Status, c.basis, c.saved != nil, c.pausedSince.IsZero())
		if content, err := os.ReadFile(w.agent.store.path(stateFolder, id)); err == nil {
			saved, err := decodeState(content)
			w.must(err)
			out += fmt.Sprint(saved.Status, saved.Boot == fmt.Sprint(w.boot))
		}
		if poller := reflect.ValueOf(c.runner).Elem().FieldByName("poll").Elem(); poller.IsValid() {
			count := func(a, b string, limit int) int { return min(int(poller.FieldByName(a).FieldByName(b).Int()), limit) }
			_, next := c.runner.Schedule()
			out += fmt.Sprint(" ", count("thresholds", "successes", w.def.SuccessBeforePassing), count("thresholds", "failures", w.def.FailuresBeforeCritical),
				count("streak", "successes", 1), poller.FieldByName("retryUntil").IsZero(), time.Until(next) < 100*time.Millisecond)
		}
	}
	return out
}

func severity(s health.Status) int {
	return slices.Index([]health.Status{health.Passing, health.Warning, health.Critical}, s)
}

// bothSources runs a test for an instance in a file, and for one that is registered over HTTP.
func bothSources(t *testing.T, name string, events []string, play func(*scene, []string) string) {
	t.Run(name+"file", func(t *testing.T) {
		explore(t, events, func(w *scene, sequence []string) string { w.inFile = true; return play(w, sequence) })
	})
	t.Run(name+"http", func(t *testing.T) { explore(t, append(slices.Clip(events), "reload"), play) })
}

func TestPropertiesOfPolledChecks(t *testing.T) {
	for _, group := range []struct{ name, firstRun, events string }{
		{"running", "pass", "pass warn fail crash open open-unready recheck define edit"},
		{"recovering", "fail", "pass warn fail"},
		{"restarts", "pass", "pass warn fail define maintenance restart reboot"},
		{"outages", "pass", "pass fail restart leave servers"},
	} {
		t.Run(group.name, func(t *testing.T) { explorePolledChecks(t, group.firstRun, strings.Fields(group.events)) })
	}
}

func explorePolledChecks(t *testing.T, firstRun string, events []string) {
	// The numbers are success_before_passing, failures_before_warning and failures_before_critical.
	thresholds := [][3]int{{2, 1, 3}, {0, 0, 0}, {0, 1, 2}, {2, 0, 2}, {3, 2, 3}}
	if *depth <= defaultDepth {
		thresholds = thresholds[:1]
	}
	for _, n := range thresholds {
		d := check.Definition{ID: "c", HTTP: "http://192.0.2.1/", Interval: 4 * time.Second,
			SuccessBeforePassing: n[0], FailuresBeforeWarning: n[1], FailuresBeforeCritical: n[2]}
		bothSources(t, fmt.Sprintf("%d%d%d/", n[0], n[1], n[2]), events, func(w *scene, sequence []string) string {
			w.def, w.aliased = d, true
			w.begin()
			m := &monitor{scene: w, status: health.Critical, isFirst: true}
			for _, event := range append([]string{firstRun}, sequence...) {
				m.play(event)
			}
			return w.state() + m.state()
		})
	}
}

// monitor compares the status of a polled check with the results of its runs.
type monitor struct {
	*scene
	status health.Status // in the catalog, when the servers were last up
	// These count the latest runs in a row. Successes include warnings.
	failures, successes, passes int
	// These say what has happened since status was read: a success, a result other than passing,
	// and enough runs in a row for each threshold.
	succeeded, stumbled, mayRecover, mayFail bool
	// isFirst is set if the next result applies at once. mayDiscard is set if the agent may still
	// discard the status.
	isFirst, mayDiscard bool
	// aliasWaits is set from a restart until the check has enough runs in a row for a new status.
	aliasWaits bool
	// failingSince is the time of the first of the failures. isHurried is set if a run may come
	// sooner than an interval after that.
	failingSince time.Time
	isHurried    bool
}

func (m *monitor) state() string {
	d, n := &m.def, *m
	n.scene, n.failingSince = nil, time.Time{}
	n.failures, n.successes, n.passes = min(m.failures, d.FailuresBeforeCritical+1), min(m.successes, d.SuccessBeforePassing+1), min(m.passes, d.SuccessBeforePassing+1)
	return fmt.Sprint(n)
}

// play makes an event happen, and then judges the status.
func (m *monitor) play(event string) {
	switch event {
	case "pass", "warn", "fail":
		m.respond(map[string]int{"pass": 200, "warn": 429, "fail": 503}[event])
		_, next := m.agent.checks["c"].runner.Schedule()
		m.require(time.Until(next) <= m.def.Interval, ruleNextRun)
		settle(time.Until(next))
	case "crash", "open", "open-unready":
		m.respond(cmp.Or(map[string]int{"open": 200}[event], 503))
		m.portChanged(check.PortChange{Closed: event == "crash", Opened: event != "crash"})
		synctest.Wait()
	case "recheck":
		m.agent.Recheck("web-1", time.Now())
	case "edit":
		m.def.Timeout += time.Second
		m.define()
	default:
		_, before := m.agent.checks["c"].runner.Schedule()
		m.do(event)
		_, after := m.agent.checks["c"].runner.Schedule()
		if event == "define" || event == "reload" || event == "maintenance" {
			m.require(!m.serversAreUp || !after.After(before), ruleNoPostponement)
		}
	}
	m.accept(event)
	for _, result := range m.takeResults() {
		m.count(result)
	}
	m.history = append(m.history, fmt.Sprintf("%s (%.1s)", event, m.listed("c")))
	if m.serversAreUp {
		m.judge()
	}
}

// accept notes the exceptions that an event allows.
func (m *monitor) accept(event string) {
	restarted := event == "restart" || event == "reboot" || event == "leave"
	if event == "reboot" || event == "leave" {
		m.mayDiscard, m.successes, m.passes = true, 0, 0
	}
	m.isHurried = m.isHurried || restarted || event == "edit" || event == "recheck"
	// A port that opens runs a warning check early, and a failure of that run counts.
	m.isHurried = m.isHurried || (event == "open-unready" && m.status == health.Warning)
	// The counters are not saved, and an edited check counts as new.
	if restarted || event == "edit" {
		m.failures, m.successes, m.passes = 0, 0, 0
		m.isFirst = m.isFirst || event == "edit" || m.mayDiscard || m.status == health.Critical || m.mayFail
		m.aliasWaits = m.aliasWaits || restarted
	}
	// A restart takes any warning for one that failures_before_warning has caused.
	if restarted && m.resumesWarning() && m.def.FailuresBeforeWarning > 0 {
		m.failures = m.def.FailuresBeforeWarning
	}
}

func (m *monitor) resumesWarning() bool {
	saved := m.agent.checks["c"].saved
	return saved != nil && saved.Status == health.Warning
}

// count records the result of one run.
func (m *monitor) count(result health.Status) {
	switch result {
	case health.Passing:
		m.failures, m.successes, m.passes = 0, m.successes+1, m.passes+1
	case health.Warning:
		m.failures, m.successes, m.passes = 0, m.successes+1, 0
	default:
		m.failures, m.successes, m.passes = m.failures+1, 0, 0
	}
	if m.failures == 0 {
		m.isHurried = !m.serversAreUp // the catalog may yet get the result of earlier failures
	} else if m.failures == 1 {
		m.failingSince = time.Now()
	}
	recovers := m.successes >= max(1, m.def.SuccessBeforePassing)
	fails := m.failures >= max(1, m.def.FailuresBeforeCritical)
	m.succeeded, m.stumbled = m.succeeded || result != health.Critical, m.stumbled || result != health.Passing
	m.mayRecover = m.mayRecover || recovers || (m.isFirst && m.successes > 0)
	m.mayFail = m.mayFail || fails || (m.isFirst && m.failures > 0)
	m.isFirst, m.aliasWaits = false, m.aliasWaits && !recovers && !fails
}

// judge tries the rules on the change of the status since the last call.
func (m *monitor) judge() {
	before, now := m.status, m.listed("c")
	change := severity(now) - severity(before)
	m.require(now == m.agent.Check("c").Status, ruleCatalogAgrees)
	m.require(change >= 0 || m.succeeded, ruleOnlySuccessImproves)
	m.require(change <= 0 || m.stumbled || m.mayDiscard, ruleOnlyFailureWorsens)
	m.require(now == health.Critical || m.failures < max(1, m.def.FailuresBeforeCritical), ruleFailuresMakeCritical)
	m.require(now != health.Passing || m.def.FailuresBeforeWarning == 0 || m.failures < m.def.FailuresBeforeWarning, ruleFailuresEndPassing)
	m.require(now == health.Passing || m.passes < max(1, m.def.SuccessBeforePassing), ruleSuccessesMakePassing)
	m.require(now != health.Critical || change == 0 || m.mayFail || m.mayDiscard, ruleFewerFailures)
	m.require(now != health.Critical || change == 0 || m.isHurried || m.mayDiscard || time.Since(m.failingSince) >= time.Duration(m.def.FailuresBeforeCritical-1)*m.def.Interval,
		ruleCrashGrace)
	m.require(before != health.Critical || change == 0 || m.mayRecover, ruleFewerSuccesses)

	m.catalog.mu.Lock()
	m.require(m.inMaintenance == (m.catalog.checks[health.ServiceMaintenancePrefix+"web-1"] != nil), ruleMaintenanceLasts)
	m.catalog.mu.Unlock()
	if m.inMaintenance || now == health.Critical {
		m.require(m.listed("alias") == health.Critical, ruleAliasOfUnavailable)
	} else {
		m.require(m.listed("alias") == now || m.aliasWaits, ruleAliasOfAvailable)
	}
	m.status, m.succeeded, m.stumbled, m.mayRecover, m.mayFail, m.mayDiscard = now, false, false, false, false, false
}

func TestPropertiesOfTTLChecks(t *testing.T) {
	const ttl, wait = 10 * time.Second, 6 * time.Second
	events := strings.Fields("passing warning critical wait define maintenance restart reboot leave")
	bothSources(t, "", events, func(w *scene, sequence []string) string {
		w.def, w.aliased = check.Definition{ID: "c", TTL: ttl}, true
		w.begin()
		// age is the time since the last report, and renewed the time since the TTL has started over.
		reported, age, renewed := health.Critical, time.Duration(0), time.Duration(0)
		for _, event := range sequence {
			before := w.listed("c")
			switch event {
			case "passing", "warning", "critical":
				reported, age, renewed, before = health.Status(event), 0, 0, health.Passing
				w.must(w.agent.UpdateTTL(w.t.Context(), authorizer, "c", reported, ""))
				synctest.Wait()
			case "wait":
				settle(wait)
				age, renewed = min(age+wait, 2*wait), min(renewed+wait, 2*wait)
			default:
				w.do(event)
			}
			if event == "reboot" {
				reported = health.Critical
			}
			if !w.inFile && (event == "restart" || event == "leave" || event == "define") {
				renewed = 0
			}
			now := w.listed("c")
			w.history = append(w.history, fmt.Sprintf("%s (%.1s)", event, now))
			w.require(age > ttl || now == reported, ruleReportApplies)
			w.require(renewed < ttl || now == health.Critical, ruleReportExpires)
			w.require(age == 0 || severity(now) >= severity(before), ruleOnlyReportImproves)
			w.require(w.listed("alias") == map[bool]health.Status{false: now, true: health.Critical}[w.inMaintenance], ruleAliasOfTTL)
		}
		_, expires := w.agent.checks["c"].runner.Schedule()
		return fmt.Sprint(w.state(), reported, age, renewed, max(0, time.Until(expires)))
	})
}

func TestPropertiesOfAutomaticDeregistration(t *testing.T) {
	const after, wait = time.Minute, 50 * time.Second
	events := strings.Fields("up down define edit maintenance restart reboot")
	for name, d := range map[string]check.Definition{
		"ttl/":        {TTL: 10 * time.Second},
		"plain/":      {HTTP: "http://192.0.2.1/", Interval: 10 * time.Second},
		"thresholds/": {HTTP: "http://192.0.2.1/", Interval: 10 * time.Second, SuccessBeforePassing: 2, FailuresBeforeWarning: 1, FailuresBeforeCritical: 3},
	} {
		d.ID, d.DeregisterCriticalServiceAfter = "c", after
		bothSources(t, name, events, func(w *scene, sequence []string) string {
			w.def = d
			w.begin()
			// critical is for how long the check has been critical, and counted the part of that
			// time after the timer has started over.
			var critical, counted time.Duration
			for _, event := range sequence {
				w.history = append(w.history, event)
				switch event {
				case "up", "down":
					w.respond(map[string]int{"up": 200, "down": 503}[event])
					for range wait / time.Second {
						if event == "up" && d.TTL > 0 {
							w.must(w.agent.UpdateTTL(w.t.Context(), authorizer, "c", health.Passing, ""))
						}
						wasCritical := w.agent.Check("c").Status == health.Critical
						settle(time.Second)
						if critical, counted = critical+time.Second, counted+time.Second; !wasCritical {
							critical, counted = 0, 0
						}
						if w.agent.Check("c") == nil {
							w.require(critical >= after, ruleNoEarlyRemoval)
							return "" // all such sequences end here
						}
						w.require(counted <= after+SweepInterval+time.Second, ruleRemoval)
					}
				case "edit":
					w.def.OutputMaxSize += 1000
					w.define()
				default:
					w.do(event)
				}
				if event == "restart" || event == "reboot" || (!w.inFile && (event == "define" || event == "edit")) {
					counted = 0
				}
			}
			return fmt.Sprint(w.state(), min(critical, 2*after), counted, time.Since(w.agent.created)%SweepInterval)
		})
	}
}

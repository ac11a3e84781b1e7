package containers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/local/containers/dockertest"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/testenv"
)

// rig is a test fixture that runs a Source in virtual time. It acts as both the source's Docker
// engine and its registry.
type rig struct {
	dockertest.Engine
	t      *testing.T
	source *Source
	log    strings.Builder

	mu        sync.Mutex
	instances map[string]local.Container
	port      local.CheckState // returned as the port check's state for all instances
	rejection error
	own       []netip.Addr
	// fault can delay the response for a path, or replace it with an error. It is called after the
	// response is computed.
	fault func(path string) (time.Duration, error)
	// calls counts the calls to the Docker engine, the registry and the kernel. pending counts the
	// requests in flight.
	calls, pending int
}

func withRig(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, instances: map[string]local.Container{}, own: []netip.Addr{ip("172.18.0.1")}}
		r.port.Check = &health.Check{Status: health.Passing}
		r.impair("", 0, nil)
		test(r)
	})
}

func (r *rig) Connect(context.Context) (Engine, error) { return r, nil }

func (r *rig) Addresses() (own []netip.Addr, _ error) {
	r.call(func() { own = r.own })
	return own, nil
}

func (r *rig) config() Config {
	return Config{
		System: r, Node: ip("10.0.0.1"), Registry: r, Logger: slog.New(slog.NewTextHandler(&r.log, nil)),
	}
}

func (r *rig) follow() {
	r.source = Start(r.config())
	r.t.Cleanup(func() { r.source.Close() })
}

func (r *rig) call(do func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls++
	do()
}

// impair makes the requests whose path contains part take delay and then fail with err, if that is
// not nil. It replaces any earlier impairment.
func (r *rig) impair(part string, delay time.Duration, err error) {
	r.call(func() {
		r.fault = func(path string) (time.Duration, error) {
			if strings.Contains(path, part) {
				return delay, err
			}
			return 0, nil
		}
	})
}

// Substrings of request paths, for use with impair.
const (
	anyInspection   = "/containers/0"
	firstInspection = "/containers/000000000001"
)

func (r *rig) Get(ctx context.Context, path string) (io.ReadCloser, error) {
	var delay time.Duration
	var fault error
	r.call(func() { delay, fault = r.fault(path); r.pending++ })
	defer r.call(func() { r.pending-- })
	if fault != nil {
		return nil, fault
	}
	body, err := r.Engine.Get(ctx, path)
	if !backoff.Sleep(ctx, delay) {
		return nil, ctx.Err()
	}
	return body, err
}

func (*rig) Close() {}

func (r *rig) SetContainer(c local.Container) (err error) {
	r.call(func() {
		err = r.rejection
		if err == nil {
			r.instances[c.Service.ID] = c
		}
	})
	return err
}

func (r *rig) RemoveContainer(id string) error {
	r.call(func() { delete(r.instances, id) })
	return nil
}

func (r *rig) ContainerStatus(id string) health.Status {
	for _, c := range r.snapshot() {
		if c.StateID == id || c.Probe != nil && c.Probe.ID == id {
			return c.Status
		}
	}
	return ""
}

func (r *rig) CheckState(string) (state local.CheckState, _ bool) {
	r.call(func() { state = r.port })
	return state, true
}

func (r *rig) snapshot() (all map[string]local.Container) {
	r.call(func() { all = maps.Clone(r.instances) })
	return all
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (r *rig) run(name string, labels ...string) {
	r.Create(name, append(labels, "muster.service=web")...)
	r.Start(name, "172.18.0.2")
	pass(time.Millisecond)
}

// expect requires the registered instances and their statuses to equal instances, and the source's
// problems to contain the text problem. If problem is empty, there must be no problems.
func (r *rig) expect(instances, problem string) {
	r.t.Helper()
	pass(time.Millisecond)
	var all []string
	for id, c := range r.snapshot() {
		all = append(all, strings.TrimPrefix(id, "docker-")+" "+string(c.Status))
	}
	slices.Sort(all)
	if got := strings.Join(all, ", "); got != instances {
		r.t.Fatalf("got the instances %q, want %q", got, instances)
	}
	if got := r.source.Problems(); (len(got) == 0) != (problem == "") || !strings.Contains(fmt.Sprint(got), problem) {
		r.t.Fatalf("got the problems %v, want %q", got, problem)
	}
}

func TestStart(t *testing.T) {
	for name, c := range map[string]struct {
		part               string
		delay              time.Duration
		err                error
		took               time.Duration
		instances, problem string
	}{
		"slow":                 {"", time.Second / 2, nil, 2 * time.Second, "a passing", ""},
		"absent":               {"", 0, errors.New("no socket"), 0, "", "true no socket"},
		"hung":                 {"", time.Hour, nil, startWait, "", "true Docker API: no response"},
		"hung listing":         {"all=1", time.Hour, nil, startWait, "", "true Docker API: no response"},
		"hung inspection":      {anyInspection, time.Hour, nil, startWait, "", ""},
		"forbidden listing":    {"all=1", 0, errors.New("denied"), 0, "", "true denied"},
		"forbidden inspection": {anyInspection, 0, errors.New("denied"), 0, "", "denied"},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.run("a")
				r.run("one-off", composeOneOff+"=True")
				r.impair(c.part, c.delay, c.err)
				began := time.Now()
				r.follow()
				if took := time.Since(began); took != c.took {
					r.t.Errorf("the start took %v, want %v", took, c.took)
				}
				r.expect(c.instances, c.problem)
				r.impair("", 0, nil)
				pass(requestTimeout)
				r.expect("a passing", "")
			})
		})
	}
}

func TestSlowInspectionDelaysNothingElse(t *testing.T) {
	withRig(t, func(r *rig) {
		r.follow()
		r.run("a")
		r.impair(firstInspection, 10*time.Second, nil)
		r.SetHealth("a", "healthy")
		r.expect("a passing", "")
		r.Exit("a", 1)
		r.run("b")
		r.expect("a critical, b passing", "")
		pass(10 * time.Second) // the outdated inspection returns
		r.expect("a critical, b passing", "")
		r.Remove("a")
		r.expect("b passing", "")
		pass(10 * time.Second)
		r.expect("b passing", "")
	})
}

func TestInspectionsAreBounded(t *testing.T) {
	withRig(t, func(r *rig) {
		r.impair(anyInspection, time.Hour, nil)
		for _, want := range []int{maxInspections / 2, maxInspections} { // listed, and then announced by events
			for i := range 2 * maxInspections {
				r.run(fmt.Sprint(want, "-", i))
			}
			if r.source == nil {
				r.follow()
			}
			pass(0)
			if r.pending != want {
				r.t.Errorf("got %d requests at once, want %d", r.pending, want)
			}
		}
	})
}

func TestWorkOfAChangeIsConstant(t *testing.T) {
	work := func(count int) (calls int) {
		withRig(t, func(r *rig) {
			r.follow()
			for i := range count {
				r.run(fmt.Sprint(i))
			}
			r.calls = 0
			r.Stop("0")
			pass(0)
			calls = r.calls
		})
		return calls
	}
	if few, many := work(2), work(100); few != many {
		t.Errorf("a stop causes %d calls with 2 containers, and %d with 100", few, many)
	}
}

func TestPortFailsDuringOutage(t *testing.T) {
	for name, port := range map[string]local.CheckState{
		"failing":   {Check: &health.Check{Status: health.Critical}},
		"recovered": {Check: &health.Check{Status: health.Passing}, Flaps: 2},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.port.Flaps, r.port.Since = 1, time.Now()
				r.follow()
				r.run("a")
				r.impair("", 0, errors.New("no socket"))
				r.EndStreams()
				pass(time.Minute)
				r.expect("a passing", "no socket")
				r.call(func() { r.port = port; r.port.Since = time.Now() })
				pass(reconnectDelay)
				r.expect("a critical", "no socket")
				r.impair("", 0, nil)
				pass(reconnectDelay + retryInterval)
				r.expect("a passing", "")
				if log := r.log.String(); strings.Count(log, "WARN") != 1 || !strings.Contains(log, "reachable again") {
					r.t.Errorf("got the log:\n%s", log)
				}
			})
		})
	}
}

func TestPortRecoversWhileTheEngineHangs(t *testing.T) {
	for flaps, want := range map[int]string{1: "a passing", 3: "a critical"} {
		withRig(t, func(r *rig) {
			r.follow()
			r.run("a")
			r.impair("", time.Hour, nil)
			r.call(func() { r.port.Flaps, r.port.Since = flaps, time.Now() })
			pass(listInterval + requestTimeout + startWait)
			r.expect(want, "no response")
		})
	}
}

func TestPortFailsBeforeAHangIsNoticed(t *testing.T) {
	for name, port := range map[string]local.CheckState{
		"failing":   {Check: &health.Check{Status: health.Critical}, Flaps: 1},
		"recovered": {Check: &health.Check{Status: health.Passing}, Flaps: 2},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.follow()
				r.run("a")
				r.call(func() { r.port = port; r.port.Since = time.Now() })
				for range 5 { // while Docker responds, only the port's own check decides
					pass(retryInterval)
					r.expect("a passing", "")
				}
				r.impair("", 5*retryInterval, nil)
				pass(2 * retryInterval)
				r.expect("a passing", "")
				r.call(func() { r.port.Since = time.Now() })
				pass(2 * retryInterval)
				r.expect("a critical", "")
				r.impair("", 0, nil)
				pass(5 * retryInterval)
				r.expect("a passing", "")
			})
		})
	}
}

func TestFirstResultOfAPortNeedsNoInspection(t *testing.T) {
	for flaps, status := range []health.Status{health.Critical, health.Passing} {
		withRig(t, func(r *rig) {
			r.follow()
			r.run("a")
			r.impair(anyInspection, 0, errors.New("inspected"))
			r.call(func() {
				r.port = local.CheckState{Check: &health.Check{Status: status}, Flaps: flaps, Since: time.Now()}
			})
			pass(3 * retryInterval)
			r.expect("a passing", "")
		})
	}
}

func TestStopBeginsBeforeTheAgentStarts(t *testing.T) {
	withRig(t, func(r *rig) {
		r.run("a")
		r.run("b")
		r.Stop("a")
		r.Stop("b")
		r.Exit("b", 0)
		pass(stopMargin)
		r.Start("b", "172.18.0.3")
		r.follow()
		r.expect("b passing", "")
	})
}

func TestEngineWithoutPastEvents(t *testing.T) {
	withRig(t, func(r *rig) {
		r.run("a")
		r.impair("until=", time.Hour, nil)
		r.follow()
		r.expect("a passing", "")
	})
}

func TestPodmanSignalIsNoStop(t *testing.T) {
	withRig(t, func(r *rig) {
		r.Podman = true
		r.follow()
		r.run("a")
		r.Reload("a")
		r.expect("a passing", "")
	})
}

func TestExitWithoutStopEvent(t *testing.T) {
	for _, c := range []struct {
		podman bool
		code   int
		want   string
	}{{true, exitTerminated, ""}, {true, exitKilled, ""}, {true, 1, "a critical"}, {false, exitKilled, "a critical"}} {
		withRig(t, func(r *rig) {
			r.Podman = c.podman
			r.follow()
			r.run("a")
			r.Exit("a", c.code)
			r.expect(c.want, "")
			r.impair(anyInspection, time.Hour, nil)
			r.Remove("a")
			r.expect("", "")
		})
	}
}

func TestStopDuringOutageIsNoCrash(t *testing.T) {
	withRig(t, func(r *rig) {
		r.follow()
		r.run("a")
		r.impair("", 0, errors.New("no socket"))
		r.EndStreams()
		pass(time.Second)
		r.Exit("a", exitTerminated)
		r.call(func() { r.port.Check = &health.Check{Status: health.Critical} })
		pass(reconnectDelay)
		r.expect("a critical", "no socket")
		r.impair("", 0, nil)
		pass(reconnectDelay + retryInterval)
		r.expect("", "")
	})
}

func TestLiveRestore(t *testing.T) {
	for name, c := range map[string]struct {
		health           string
		newAgent, newRun bool
		want             string
	}{
		"healthy":              {healthy, false, false, "a passing"},
		"unhealthy":            {unhealthy, false, false, "a critical"},
		"starting":             {starting, false, false, "a critical"},
		"new run":              {healthy, false, true, "a critical"},
		"new agent":            {healthy, true, false, "a passing"},
		"new agent, unhealthy": {unhealthy, true, false, "a critical"},
		"new agent and run":    {healthy, true, true, "a critical"},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.run("a")
				r.SetHealth("a", c.health)
				r.follow()
				r.Lose = func() bool { return true }
				if c.newRun {
					r.Exit("a", 0)
					r.Start("a", "172.18.0.2")
				}
				r.LiveRestore()
				if c.newAgent {
					r.source.Close()
					r.follow()
				}
				pass(2 * listInterval)
				r.expect(c.want, "")
			})
		})
	}
}

func TestHealthOutlastsDistrustAndRename(t *testing.T) {
	withRig(t, func(r *rig) {
		r.run("a")
		r.SetHealth("a", healthy)
		r.port.Check.Status = health.Critical
		r.follow()
		r.LiveRestore()
		r.expect("a critical", "stream has ended")
		pass(reconnectDelay)
		r.expect("a passing", "")
		r.Rename("a", "b")
		r.expect("b passing", "")
	})
}

func TestBadNewsNeedsNoInspection(t *testing.T) {
	withRig(t, func(r *rig) {
		r.follow()
		r.run("a")
		r.impair(anyInspection, time.Hour, nil)
		r.SetHealth("a", "unhealthy")
		r.expect("a critical", "")
	})
	for before, want := range map[string]string{running: paused, exited: exited} {
		var c container
		c.State.Status = before
		c.note(event{Action: "pause"})
		if c.State.Status != want {
			t.Errorf("a pause turns %s into %s", before, c.State.Status)
		}
	}
}

func TestFailedInspectionIsRepeated(t *testing.T) {
	withRig(t, func(r *rig) {
		r.port.Check.Status = health.Critical // must not affect a container whose state Docker has confirmed
		r.follow()
		r.run("a")
		r.impair(anyInspection, 0, errors.New("busy"))
		r.run("b")
		pass(retryInterval)
		r.expect("a passing", "busy")
		r.impair("", 0, nil)
		pass(retryInterval)
		r.expect("a passing, b passing", "")
	})
}

func TestFreedAddressFailsAtOnce(t *testing.T) {
	withRig(t, func(r *rig) {
		r.follow()
		r.run("a")
		r.impair(anyInspection, time.Hour, nil)
		events := 0
		r.Lose = func() bool { events++; return events > 1 } // all but "disconnect"
		r.Exit("a", 1)
		r.expect("a critical", "")
	})
}

func TestIdleContainerIsRarelyInspected(t *testing.T) {
	withRig(t, func(r *rig) {
		r.follow()
		r.run("a")
		r.SetHealth("a", "healthy")
		pass(0)
		r.impair(anyInspection, 0, errors.New("inspected"))
		pass((sweepListings - 2) * listInterval)
		r.expect("a passing", "")
		pass(listInterval)
		r.expect("a passing", "inspected")
	})
}

func TestSignaledContainerReturns(t *testing.T) {
	withRig(t, func(r *rig) {
		r.follow()
		r.run("a")
		r.Stop("a")
		pass(stopMargin)
		r.expect("", "")
		pass(defaultStopTimeout + listInterval)
		r.expect("a passing", "")
	})
}

func TestProxyEndsIdleStream(t *testing.T) {
	withRig(t, func(r *rig) {
		r.follow()
		pass(steadyStream)
		r.EndStreams()
		r.run("a")
		r.expect("a passing", "")
		if r.log.Len() > 0 {
			r.t.Errorf("got the log:\n%s", &r.log)
		}
	})
}

func TestRejectedChangeRemovesInstance(t *testing.T) {
	withRig(t, func(r *rig) {
		r.follow()
		r.run("a")
		r.call(func() { r.rejection = errors.New("full") })
		r.SetHealth("a", "unhealthy")
		r.expect("", "false container a is not registered: full")
		r.call(func() { r.rejection = nil })
		pass(listInterval)
		r.expect("a critical", "")
	})
}

func TestNetworks(t *testing.T) {
	withRig(t, func(r *rig) {
		r.follow()
		r.Create("a", "muster.service=web")
		r.Start("a", "172.19.0.2")
		r.expect("", "shares no network")
		r.Exit("a", 1)
		r.expect("", "")
		r.call(func() { r.own = []netip.Addr{ip("172.20.0.9")} })
		r.Start("a", "172.20.0.2")
		r.expect("a passing", "")

		if got := r.source.tracker.host.networks; got != nil {
			r.t.Errorf("an agent on the host has the networks %q", got)
		}
		r.Create("agent", composeProject+"=apps")
		r.Start("agent", "172.20.0.9")
		pass(listInterval)
		if got := r.source.tracker.host; len(got.networks) != 1 || got.project != "apps" {
			r.t.Errorf("an agent in a container has the place %+v", got)
		}
	})
}

func TestLimits(t *testing.T) {
	withRig(t, func(r *rig) {
		tracker := newTracker(r.config())
		for i := range maxContainers + 1 {
			tracker.track(fmt.Sprint(i))
		}
		if got := tracker.problems.list(); len(got) != 1 || len(tracker.byID) != maxContainers {
			r.t.Errorf("got %d containers and the problems %v", len(tracker.byID), got)
		}
		tracker.forget(tracker.byID["0"])
		if err := tracker.listed(nil); err != nil || len(tracker.problems.list()) > 0 {
			r.t.Errorf("below the limit, got %v and the problems %v", err, tracker.problems.list())
		}
		r.follow()
		r.run("a")
		r.run("huge", "text="+strings.Repeat("a", maxObjectBytes))
		r.expect("a passing", "an event exceeds the limit")
		pass(reconnectDelay)
		r.expect("a passing", "/json exceeds the limit")
	})
}

// model is the true state of a simulated container, with which the test compares the registry.
type model struct {
	service, address             string
	stopping, crashed, unhealthy bool
	// always is set if the container's restart policy is "always". forgotten is set while Docker
	// has lost the result of the container's HEALTHCHECK.
	always, hasRun, hasHealthcheck, forgotten bool
}

// world applies random changes to a fake Docker engine. Like Docker, it gives a starting container
// the lowest free address.
type world struct {
	*rig
	random *rand.Rand
	byName map[string]*model
}

func (w *world) holder(address string) *model {
	for _, m := range w.byName {
		if m.address == address {
			return m
		}
	}
	return nil
}

func (w *world) step() {
	name, other := fmt.Sprint(w.random.IntN(5)), fmt.Sprint(w.random.IntN(5))
	switch m, choice := w.byName[name], w.random.IntN(5); {
	case m == nil:
		w.byName[name] = &model{service: fmt.Sprint("s", w.random.Uint32()), always: choice < 3}
		w.Create(name, "muster.service="+w.byName[name].service)
		if w.byName[name].always {
			w.SetRestartPolicy(name, "always")
		}
	case choice == 0 && w.byName[other] == nil && !m.crashed:
		w.Rename(name, other)
		w.byName[other] = m
		delete(w.byName, name)
	case m.address == "" && choice < 2:
		w.Remove(name)
		delete(w.byName, name)
	case m.address == "" && choice == 2:
		if !m.always {
			pass(5 * time.Second) // otherwise the failure could hide how an uninspected run has ended
		}
		m.crashed = m.crashed || m.always && m.hasRun
		w.FailStart(name, "port in use")
	case m.address == "":
		free := ip("172.18.0.2")
		for w.holder(free.String()) != nil {
			free = free.Next()
		}
		m.address, m.crashed, m.hasRun = free.String(), false, true
		m.unhealthy = m.unhealthy || m.forgotten // a new run inherits no result
		w.Start(name, m.address)
	case m.stopping || choice == 1:
		w.exit(name)
	case choice == 2:
		m.stopping = true
		w.Stop(name)
	default:
		m.unhealthy, m.hasHealthcheck, m.forgotten = !m.unhealthy, true, false
		w.SetHealth(name, map[bool]string{true: "unhealthy", false: "healthy"}[m.unhealthy])
	}
}

func (w *world) exit(name string) {
	m, code := w.byName[name], []int{0, 1, 137, 143}[w.random.IntN(4)]
	m.address, m.crashed, m.stopping = "", !m.stopping && code != 0, false
	w.Exit(name, code)
}

// liveRestore restarts Docker with live-restore, and requires that the checks of the running
// containers do not change. The source must have processed all earlier changes.
func (w *world) liveRestore() {
	before := w.snapshot()
	w.LiveRestore()
	for _, m := range w.byName {
		m.forgotten = m.forgotten || m.hasHealthcheck && m.address != ""
	}
	for range 50 {
		pass(100 * time.Millisecond)
		now := w.snapshot()
		for name, m := range w.byName {
			old, got := before["docker-"+name], now["docker-"+name]
			if m.address != "" && (got.Status != old.Status || !reflect.DeepEqual(got.Probe, old.Probe)) {
				w.t.Fatalf("container %s had %s, and now has %s", name, describe(&old), describe(&got))
			}
		}
	}
}

// checkSafe requires that each instance whose checks could pass has the address of a container of
// its own service, and that this container is not stopping.
func (w *world) checkSafe() {
	for id, c := range w.snapshot() {
		m := w.holder(c.Service.Address)
		if (c.Probe != nil || c.Status == health.Passing) && (m == nil || m.service != c.Service.Name || m.stopping) {
			w.t.Fatalf("%s has %s, where the container is %+v", id, describe(&c), m)
		}
	}
}

// checkSettled compares the status of every instance with the model. If lossy says that events were
// lost, it checks only running containers, because crashes and stops can then look alike.
func (w *world) checkSettled(lossy bool) {
	w.checkSafe()
	instances := w.snapshot()
	for name, m := range w.byName {
		var want health.Status
		if m.address != "" && !m.unhealthy {
			want = health.Passing
		} else if m.address != "" || m.crashed {
			want = health.Critical
		}
		if got := instances["docker-"+name].Status; got != want && (!lossy || m.address != "") {
			w.t.Fatalf("container %s is %+v, but its instance is %q", name, m, got)
		}
		delete(instances, "docker-"+name)
	}
	if len(instances) > 0 {
		w.t.Fatalf("these instances have no container: %v", instances)
	}
}

func TestRandomHistories(t *testing.T) {
	seed := testenv.Seed(t)
	for i := range uint64(40) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			withRig(t, func(r *rig) {
				w, lossy := &world{r, rand.New(rand.NewPCG(seed, i)), map[string]*model{}}, i%2 == 1
				r.Lose = func() bool { return lossy && w.random.IntN(3) == 0 }
				r.follow()
				for range 5 {
					for range 40 {
						r.impair("/containers", time.Duration(w.random.IntN(4))*300*time.Millisecond, nil)
						w.step()
						pass(100 * time.Millisecond)
						if !lossy {
							w.checkSafe()
						} else if w.random.IntN(20) == 0 {
							r.EndStreams()
						}
					}
					for _, name := range slices.Sorted(maps.Keys(w.byName)) {
						if w.byName[name].stopping {
							w.exit(name)
						}
					}
					pass(5 * time.Second)
					if lossy {
						pass(listInterval)
					}
					w.checkSettled(lossy)
					if lossy {
						pass(sweepListings * listInterval) // the listing does not show a missed restart
					}
					w.liveRestore()
					w.checkSettled(lossy)
				}
			})
		})
	}
}

package simulator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/internal/sys/vfs/vfstest"
	"github.com/muster-sd/muster/internal/testenv/bubble"
)

var (
	seedFlag      = flag.Uint64("seed", 1, "seed of the first history; 0 picks a new one")
	historiesFlag = flag.Int("histories", 4, "least number of histories")
	durationFlag  = flag.Duration("duration", 0, "least time for which new histories are started")
	withoutFlag   = flag.String("without", "", "comma-separated faults and features that no history has")
)

const (
	// faultTime is how long faults are injected, and convergeTime how long the servers may take
	// to agree after the last one has ended.
	faultTime    = 10 * time.Second
	convergeTime = 30 * time.Second
	// stepTime is the interval between two comparisons of the servers with the reference.
	stepTime = 20 * time.Millisecond
	// coveringHistories is the lowest value of the flag -histories at which a run must reach every
	// code path in rarePaths.
	coveringHistories = 12
	// extraHistories is how many more histories may run to reach the remaining rare paths.
	extraHistories = 300
	// latency is the one-way delay of a healthy link.
	latency = 200 * time.Microsecond
	// clientName is the name of the clients' machine on the network.
	clientName = "clients"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}

func TestSimulator(t *testing.T) {
	first, began := *seedFlag, time.Now()
	if first == 0 {
		first = uint64(began.UnixMicro())
	}
	covered := coverage{counts: map[string]int{}}
	single := *historiesFlag == 1 || testing.Short()
	mustCover := !single && (*durationFlag > 0 || *historiesFlag >= coveringHistories)
	var started atomic.Int64
	more := func(n int) bool {
		if single {
			return n == 0
		}
		return n < *historiesFlag || time.Since(began) < *durationFlag || mustCover && len(covered.missing()) > 0 && n < extraHistories
	}
	var workers sync.WaitGroup
	var finished atomic.Int64
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for n := started.Add(1) - 1; more(int(n)) && !t.Failed(); n = started.Add(1) - 1 {
				seed := first + uint64(n)
				t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
					covered.add(runHistory(t, seed, (*history).simulate))
				})
				finished.Add(1)
			}
		})
	}
	workers.Wait()
	t.Logf("%d histories from seed %d; histories per rare path: %v", finished.Load(), first, covered.counts)
	if missing := covered.missing(); len(missing) > 0 && mustCover && !t.Failed() {
		t.Errorf("no history reached these paths: %q", missing)
	}
}

// runHistory runs a history in virtual time and returns its trace, which it saves if the history fails.
func runHistory(t *testing.T, seed uint64, run func(*history)) *trace {
	dir, events := bubble.TempDir(t), new(trace)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(events.save(t.Name()))
		} else if *historiesFlag == 1 {
			t.Logf("trace:\n%s", events)
		}
	})
	checkLeaks(t, bubble.Run(t, func(t *testing.T) {
		events.began = time.Now()
		h := newHistory(t, seed, dir, events)
		run(h)
		h.stop()
	}))
	return events
}

// checkLeaks fails the history if goroutines outlive it, with two exceptions. The Raft library
// never answers a command that was queued at the moment of its shutdown, which leaves a goroutine
// that only the exit of a real process would stop. The node's shutdown then leaves a second
// goroutine, which waits for the first.
func checkLeaks(t *testing.T, leaked string) {
	const ofRaft, ofShutdown = "raft.(*deferError).Error", "consensus.finishes"
	for stack := range strings.SplitSeq(leaked, "\n\n") {
		draining := strings.Contains(stack, ofShutdown) && !strings.Contains(stack, "raft.(*shutdownFuture)")
		known := strings.Contains(stack, ofRaft) || draining && strings.Contains(leaked, ofRaft)
		if strings.HasPrefix(stack, "goroutine ") && !known {
			t.Errorf("a goroutine has leaked: %s", stack)
		}
	}
}

// history is one run of a cluster with clients and faults.
type history struct {
	t         *testing.T
	seed      uint64
	dir       string
	trace     *trace
	reference *reference
	network   *memnet.Network
	servers   []*server
	client    *memnet.Host
	http      *http.Client

	snapshotThreshold, trailingLogs int
	// retryJoin is the retry_join setting of all agents.
	retryJoin string
	// tls is the tls block of all agents, or empty.
	tls string
	// with holds the history's features.
	with map[string]bool
	// clientAgents is empty without [withAgents].
	clientAgents []*server
	// crashSilence is how long the peers of a crashed server wait for its connections to end.
	crashSilence time.Duration

	// ctx ends with the history or at its first failure.
	ctx     context.Context
	cancel  context.CancelFunc
	tasks   sync.WaitGroup
	streams atomic.Uint64 // counts the random number generators that were created
	leases  leases
	writes  writes
	target  target
	formed  atomic.Bool
}

// random returns a generator for one goroutine.
func (h *history) random() *rand.Rand { return rand.New(rand.NewPCG(h.seed, h.streams.Add(1))) }

func (h *history) fail(format string, args ...any) {
	if h.ctx.Err() == nil {
		h.t.Errorf(format, args...)
		h.trace.add("FAILURE: "+format, args...)
		h.cancel()
	}
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func upTo(random *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(d))) + 1
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// sleep reports whether d passed before ctx was done.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

func newHistory(t *testing.T, seed uint64, dir string, events *trace) *history {
	h := &history{t: t, seed: seed, dir: dir, trace: events, writes: writes{byValue: map[string]written{}}}
	h.with = map[string]bool{withFastTimers: true, withManySnapshots: true}
	h.retryJoin = `retry_join = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]`
	h.ctx, h.cancel = context.WithCancel(context.Background())
	h.reference, h.network = newReference(h.fail), memnet.New(h.random().Uint64(), latency)
	h.client = h.clientHost()
	h.http = &http.Client{Transport: &http.Transport{DialContext: h.client.Dial, MaxIdleConnsPerHost: 32, DisableCompression: true}}
	random := h.random()
	h.snapshotThreshold, h.trailingLogs = pick(random, 20, 20, 100), pick(random, 1, 5, 50)
	h.crashSilence = pick(random, 0, 2*time.Second)
	return h
}

// clientHost returns a new process on the clients' machine.
func (h *history) clientHost() *memnet.Host {
	return h.network.Host(clientName, netip.MustParseAddr("10.0.1.1"))
}

// addServers adds a server for each Raft multiplier.
func (h *history) addServers(multipliers ...int) {
	for i, multiplier := range multipliers {
		name := fmt.Sprint("s", i+1)
		h.servers = append(h.servers, &server{
			h: h, name: name, node: name, id: fmt.Sprintf("00000000-0000-0000-0000-00000000000%d", i+1), addr: netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}),
			dir: filepath.Join(h.dir, name), disk: new(vfstest.Disk), multiplier: multiplier,
		})
	}
}

// form starts the servers and waits until they are a cluster.
func (h *history) form() {
	for _, s := range h.servers {
		s.start()
	}
	h.await("the cluster forms", convergeTime, h.healthy)
	h.formed.Store(true)
}

// simulate runs one random history.
func (h *history) simulate() {
	random := h.random()
	h.chooseFeatures(random)
	multipliers, longest := make([]int, pick(random, 3, 3, 3, 3, 5)), pick(random, 1, 1, 6)
	for i := range multipliers {
		if multipliers[i] = pick(random, 1, 1, longest); !h.with[withFastTimers] {
			multipliers[i] = consensus.DefaultMultiplier
		}
	}
	h.addServers(multipliers...)
	h.tasks.Go(h.compareServers)
	h.form()
	h.prepareFeatures()
	var hosts *discovery
	if h.with[withAgents] {
		hosts = newDiscovery(h, 2)
	}

	load, stopLoad := context.WithCancel(h.ctx)
	clients := h.startClients(load)
	if hosts != nil {
		clients.repeat(500*time.Millisecond, func(r *rand.Rand) { hosts.change(pick(r, hosts.clients...)) })
	}
	h.injectFaults()
	h.trace.add("all faults have ended")
	h.await("all servers are healthy voters", convergeTime, h.healthy)
	stopLoad()
	clients.finish()
	h.await("all servers have the same state", convergeTime, h.converged)
	if hosts != nil {
		hosts.checkBadNews()
	}
	if h.with[withFullMemory] {
		h.awaitRequest(h.leaderOrAny(), "DELETE /v1/kv/fill/?recurse", "")
		h.awaitRequest(h.leaderOrAny(), "DELETE /v1/kv/spare/?recurse", "")
		h.awaitRequest(h.leaderOrAny(), "DELETE /v1/kv/burst/?recurse", "")
	}
	h.checkLeases()
	if h.with[withSharedNode] {
		h.checkSharedNode(random)
	}
	h.checkService()
	h.changeServers(random)
	if !h.with[withFastTimers] {
		switch random.IntN(3) {
		case 0:
			h.checkElection()
		case 1:
			h.overtakeWrites(random)
		}
	}
	h.abandonWrites(random)
	h.reference.checkReplay()
	h.checkWrites()
}

// agents returns the client agents and the servers that are not lost.
func (h *history) agents() []*server { return append(h.present(), h.clientAgents...) }

func (h *history) stop() {
	h.cancel()
	h.client.Kill(0)
	for _, s := range slices.Concat(h.servers, h.clientAgents) {
		if p := s.process.Load(); p != nil {
			p.crash()
			defer func() { <-p.ended }()
		}
	}
	h.tasks.Wait()
	time.Sleep(2 * time.Minute) // the libraries do not wait for all their goroutines
}

// await fails the history unless check succeeds within a time.
func (h *history) await(what string, limit time.Duration, check func() error) {
	for began := time.Now(); h.ctx.Err() == nil; sleep(h.ctx, 200*time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Since(began) > limit {
			h.fail("waited %v until %s: %v", limit, what, err)
		}
	}
}

// compareServers checks at a fixed interval that each server's state equals the reference's state
// at the same index, and that at most one server holds the leader lease.
func (h *history) compareServers() {
	for sleep(h.ctx, stepTime) {
		var leaders []string
		for _, s := range h.servers {
			p := s.running()
			if p == nil {
				continue
			}
			index, hash := p.agent.State()
			if want := h.reference.at(index); (want.Index != index || want.Hash().String() != hash) && p.alive.Err() == nil {
				h.fail("the state of %s at index %d is not one that the committed log leads to", s.name, index)
			}
			if p.agent.Leads() {
				leaders = append(leaders, s.name)
			}
		}
		// Two servers have reported that they lead. Ask the first one again, because it may have
		// transferred its leadership while this loop ran.
		if len(leaders) > 1 && h.leader() != nil && h.leader().name == leaders[0] {
			h.fail("%v all hold the leader lease", leaders)
		}
	}
}

// leader returns a server that leads, or nil.
func (h *history) leader() *server {
	for _, s := range h.servers {
		if p := s.running(); p != nil && p.agent.Leads() {
			return s
		}
	}
	return nil
}

func (h *history) leaderOrAny() *server { return cmp.Or(h.leader(), h.present()[0]) }

// healthy returns an error unless Autopilot reports that all servers are healthy voters, except for lost ones.
func (h *history) healthy() error {
	leader := h.leader()
	if leader == nil {
		return errNoLeader
	}
	var health struct {
		Servers []struct {
			ID             string
			Healthy, Voter bool
		}
	}
	r, err := h.request(h.ctx, leader, "GET /v1/operator/autopilot/health", "", &health)
	present := h.present()
	if e, ok := errors.AsType[*statusError](err); ok && len(present) < len(h.servers) {
		r.body, err = e.text, json.Unmarshal([]byte(e.text), &health)
	}
	if err != nil {
		return err
	}
	voters := 0
	for _, s := range health.Servers {
		if s.Healthy && s.Voter && slices.ContainsFunc(present, func(p *server) bool { return p.id == s.ID }) {
			voters++
		}
	}
	if voters != len(present) {
		return fmt.Errorf("the health report is %s", r.body)
	}
	return nil
}

// converged returns an error unless all servers have the reference's current state.
func (h *history) converged() error {
	want := h.reference.current().Index
	for _, s := range h.present() {
		p := s.running()
		if p == nil {
			return fmt.Errorf("%s is down", s.name)
		}
		if index, _ := p.agent.State(); index != want {
			return fmt.Errorf("%s is at index %d instead of %d", s.name, index, want)
		}
	}
	return nil
}

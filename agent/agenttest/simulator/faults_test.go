package simulator

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/consensus"
)

// nemesis injects faults and operator actions. It starts each without waiting for the previous one
// to end, so they overlap.
type nemesis struct {
	*history
	random *rand.Rand
	// pending counts the faults and actions in progress.
	pending sync.WaitGroup

	mu       sync.Mutex // guards the fields below, and those of servers
	backup   string     // the last snapshot file
	changing bool       // a server has lost its disk or its vote, and is not known to be back
}

// faults lists what can happen to a server. A fault may block until it has ended.
var faults = map[string]func(*nemesis, *server, *rand.Rand){
	"isolate":           (*nemesis).isolate,
	"cut a link":        (*nemesis).cutLink,
	"stall connections": (*nemesis).stallConnections,
	"reset connections": (*nemesis).resetConnections,
	"strand writes":     (*nemesis).strandWrites,
	"heartbeats only":   (*nemesis).heartbeatsOnly,
	"slow network":      (*nemesis).slowNetwork,
	"pause":             (*nemesis).pause,
	"hang disk":         func(n *nemesis, s *server, r *rand.Rand) { n.endure(upTo(r, 4*time.Second), &s.diskHangs) },
	"fail writes":       func(n *nemesis, s *server, r *rand.Rand) { n.endure(upTo(r, 3*time.Second), &s.diskFails) },
	"fail syncs":        func(n *nemesis, s *server, r *rand.Rand) { n.endure(upTo(r, time.Second), &s.syncFails) },
	"slow apply":        func(n *nemesis, s *server, r *rand.Rand) { n.endure(upTo(r, 5*time.Second), &s.applyHangs) },
	"wrong clock":       (*nemesis).wrongClock,
	"crash":             (*nemesis).crash,
	"blackout":          (*nemesis).blackout,
	"restart":           (*nemesis).restart,
	"wipe":              (*nemesis).wipe,
	"lose":              (*nemesis).lose,
	"remove":            (*nemesis).remove,
	"transfer":          (*nemesis).transfer,
	"restore":           (*nemesis).restore,
	"write burst":       (*nemesis).burst,
}

// injectFaults injects random faults, and returns when all have ended. Each history uses its own
// random subset of the faults. That makes a particular combination more likely than if every
// history used all faults.
func (h *history) injectFaults() {
	n := &nemesis{history: h, random: h.random()}
	var enabled []string
	for len(enabled) < 3 {
		for _, name := range sortedKeys(faults) {
			if n.random.IntN(5) < 2 && !slices.Contains(strings.Split(*withoutFlag, ","), name) {
				enabled = append(enabled, name)
			}
		}
	}
	n.pending.Go(n.injectStalls)
	for end := time.Now().Add(faultTime); time.Now().Before(end) && h.ctx.Err() == nil; {
		name, target, random := pick(n.random, enabled...), pick(n.random, h.servers...), h.random()
		if leader, prefer := h.leader(), n.random.IntN(2) == 0; leader != nil && prefer {
			target = leader
		}
		h.trace.add("FAULT %s: %s", name, target.name)
		n.pending.Go(func() { faults[name](n, target, random) })
		sleep(h.ctx, upTo(n.random, pick(n.random, 5*time.Millisecond, 300*time.Millisecond, 2*time.Second)))
	}
	n.pending.Wait()
	sleep(h.ctx, memnet.Retransmission)
}

func (n *nemesis) endure(d time.Duration, periods ...*period) {
	for _, p := range periods {
		p.start(d)
	}
	sleep(n.ctx, d)
}

// isolate cuts a server off from the others, in one direction or both. Clients still reach it.
func (n *nemesis) isolate(s *server, r *rand.Rand) {
	d, direction := upTo(r, 4*time.Second), r.IntN(4)
	for _, other := range n.servers {
		if direction != 0 {
			n.network.CutFor(s.name, other.name, d)
		}
		if direction != 1 {
			n.network.CutFor(other.name, s.name, d)
		}
	}
	sleep(n.ctx, d)
}

func (n *nemesis) cutLink(s *server, r *rand.Rand) {
	from, to, d := s.name, pick(r, n.servers...).name, upTo(r, 5*time.Second)
	if r.IntN(2) == 0 {
		from, to = to, from
	}
	n.network.CutFor(from, to, d)
	sleep(n.ctx, d)
}

// stallConnections stalls half of the connections between a server and other servers.
func (n *nemesis) stallConnections(s *server, r *rand.Rand) {
	longest := pick(r, 300*time.Millisecond, 3*time.Second)
	for _, c := range n.network.Conns() {
		local, remote := c.Hosts()
		if (local == s.name || remote == s.name) && local != clientName && remote != clientName && r.Float64() < 0.5 {
			c.Stall(upTo(r, longest))
		}
	}
	sleep(n.ctx, longest)
}

// strandWrites delays a server's outgoing writes in the network until the server has given up on
// them, so that later writes overtake them.
func (n *nemesis) strandWrites(s *server, _ *rand.Rand) {
	const d = 10 * time.Second
	stores := []store{consulStore{n.history, s}, n.dialEtcd()[slices.Index(n.servers, s)]}
	n.write(n.ctx, stores[0], "/stranded", unique()) // reads the leader's clock, so that the next writes are sent without a ping
	for _, other := range n.servers {
		n.network.CutFor(s.name, other.name, d)
	}
	for _, store := range stores {
		n.pending.Go(func() { _ = n.writeWithin(n.ctx, patientTime, store, "/stranded", unique()) })
	}
	sleep(n.ctx, d)
}

// heartbeatsOnly lets only small messages of other servers reach a server.
func (n *nemesis) heartbeatsOnly(s *server, r *rand.Rand) {
	const mtu = 500
	d := upTo(r, 7*time.Second)
	for _, other := range n.servers {
		n.network.LimitSize(other.name, s.name, mtu, d)
	}
	n.write(n.ctx, consulStore{n.history, n.leaderOrAny()}, "burst/0", unique()+strings.Repeat("x", mtu))
	sleep(n.ctx, d)
}

func (n *nemesis) resetConnections(s *server, r *rand.Rand) {
	for _, c := range n.network.Conns() {
		if local, _ := c.Hosts(); local == s.name && r.Float64() < 0.3 {
			c.Reset()
		}
	}
}

func (n *nemesis) slowNetwork(_ *server, r *rand.Rand) {
	n.network.Change(func(c *memnet.Conditions) { c.Delay = upTo(r, 60*time.Millisecond) })
	sleep(n.ctx, upTo(r, 3*time.Second))
	n.network.Change(func(c *memnet.Conditions) { c.Delay = 0 })
}

// pause suspends the network, disk and state machine of a server. The server's timers keep running.
func (n *nemesis) pause(s *server, r *rand.Rand) {
	d := upTo(r, 4*time.Second)
	for _, other := range append([]*server{{name: clientName}}, n.servers...) {
		n.network.CutFor(s.name, other.name, d)
		n.network.CutFor(other.name, s.name, d)
	}
	n.endure(d, &s.diskHangs, &s.applyHangs)
}

func (n *nemesis) wrongClock(s *server, r *rand.Rand) {
	const year = 365 * 24 * time.Hour
	s.skew.Store(int64(pick[time.Duration](r, -1, 1) * pick(r, 3*time.Second, time.Hour, 20*year)))
	sleep(n.ctx, upTo(r, 5*time.Second))
	s.skew.Store(0)
}

// cycle stops a server, lets prepare change its disk, and starts it again.
func (n *nemesis) cycle(s *server, r *rand.Rand, stop func(*process), prepare func()) {
	n.mu.Lock()
	p, busy := s.running(), s.busy
	s.busy = true
	n.mu.Unlock()
	if busy || p == nil {
		return
	}
	stop(p)
	// Crash the process before its shutdown times out. An agent that stops waiting for a hung Raft
	// node leaves its files locked until its process exits.
	kill := time.AfterFunc(consensus.DrainTimeout-time.Second, p.crash)
	<-p.ended
	kill.Stop()
	prepare()
	sleep(n.ctx, upTo(r, pick(r, 50*time.Millisecond, 4*time.Second)))
	if n.ctx.Err() == nil {
		s.start()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	s.busy = false
}

// crash kills a server's process within its next few disk operations. The server may also lose the
// data that it has not synced.
func (n *nemesis) crash(s *server, r *rand.Rand) { n.crashWith(s, r, 8, r.IntN(4) > 0) }

func (n *nemesis) crashWith(s *server, r *rand.Rand, operations int64, powerCut bool) {
	n.cycle(s, r, func(p *process) {
		p.crashIn.Store(1 + r.Int64N(operations))
		sleep(p.alive, 500*time.Millisecond)
		p.crash()
	}, func() {
		if !powerCut {
			return
		}
		n.trace.add("%s loses power with unsynced changes to %v", s.name, s.disk.Unsynced())
		if err := s.disk.CutPower(r); err != nil {
			n.fail("%v", err)
		}
	})
}

// blackout cuts the power of all servers.
func (n *nemesis) blackout(*server, *rand.Rand) {
	for _, s := range n.servers {
		r := n.history.random()
		n.pending.Go(func() { n.crashWith(s, r, 3, true) })
	}
}

// restart stops a server gracefully, and starts it again with a random election timeout.
func (n *nemesis) restart(s *server, r *rand.Rand) {
	n.cycle(s, r, func(p *process) { p.stop() }, func() { s.multiplier = pick(r, 1, 1, 2, 6) })
}

// changeMembers runs change, but only if the cluster can afford to lose a voter or a voter's data.
// No further change is allowed until the cluster is healthy again.
func (n *nemesis) changeMembers(change func()) {
	if n.healthy() != nil || len(n.present()) < len(n.servers) {
		return
	}
	n.mu.Lock()
	changing := n.changing
	n.changing = true
	n.mu.Unlock()
	if changing {
		return
	}
	change()
	// Wait before checking the cluster's health, so that Autopilot's report is newer than the
	// change.
	if sleep(n.ctx, 5*time.Second) && n.healthy() == nil && len(n.present()) == len(n.servers) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.changing = false
	}
}

func (n *nemesis) wipe(s *server, r *rand.Rand) {
	n.changeMembers(func() { n.cycle(s, r, (*process).crash, s.wipe) })
}

// remove takes a server out of the Raft configuration, by its own leave or by an operator's
// command. Either way it rejoins after a restart.
func (n *nemesis) remove(s *server, r *rand.Rand) {
	n.changeMembers(func() {
		n.cycle(s, r, func(p *process) {
			if r.IntN(2) == 0 {
				n.operate("leave", s, "PUT /v1/agent/leave", "")
			} else {
				n.operate("removal", pick(r, n.servers...), "DELETE /v1/operator/raft/peer?id="+s.id, "")
			}
			sleep(p.alive, upTo(r, 3*time.Second))
			p.crash()
		}, func() {})
	})
}

// operate sends an operator's request, and returns the response or "".
func (n *nemesis) operate(name string, s *server, request, body string) string {
	ctx, cancel := context.WithTimeout(n.ctx, 5*time.Second)
	defer cancel()
	r, err := n.request(ctx, s, request, body, nil)
	if err != nil {
		n.trace.add("%s failed: %v", name, err)
		return ""
	}
	n.trace.add("%s succeeded", name)
	return r.body
}

// duringAction injects a brief fault while an operator's action is in progress.
func (n *nemesis) duringAction(r *rand.Rand) {
	leader := n.leader()
	if leader == nil || r.IntN(3) == 0 {
		return
	}
	fault, random := pick(r, (*nemesis).stallConnections, (*nemesis).stallConnections, (*nemesis).isolate, (*nemesis).crash), n.history.random()
	n.pending.Go(func() {
		sleep(n.ctx, upTo(random, 6*time.Millisecond))
		fault(n, leader, random)
	})
}

func (n *nemesis) transfer(s *server, r *rand.Rand) {
	n.duringAction(r)
	random := n.history.random()
	n.pending.Go(func() { n.burst(s, random) })
	n.operate("transfer", s, "POST /v1/operator/raft/transfer-leader", "")
}

func (n *nemesis) restore(s *server, r *rand.Rand) {
	n.mu.Lock()
	backup := n.backup
	n.mu.Unlock()
	if backup == "" || r.IntN(3) == 0 {
		if backup = n.operate("save", s, "GET /v1/snapshot", ""); backup == "" {
			return
		}
		n.mu.Lock()
		n.backup = backup
		n.mu.Unlock()
		sleep(n.ctx, upTo(r, time.Second))
	}
	n.duringAction(r)
	before := n.reference.last().restores
	if _, err := n.request(n.ctx, s, "PUT /v1/snapshot?discard-stores", backup, nil); err != nil {
		n.trace.add("restore failed: %v", err)
	} else if n.trace.add("restore succeeded"); n.reference.last().restores == before {
		n.fail("an acknowledged restore is not in the committed log")
	}
}

// burst sends concurrent writes, of which some span many sectors or fill a segment.
func (n *nemesis) burst(s *server, r *rand.Rand) {
	var writers sync.WaitGroup
	size := pick(r, 10, 10, 10, 3000, 3000, 3000, 3000, 150_000)
	for i := range 1 + r.IntN(30) {
		key, value, delay := fmt.Sprint("burst/", i%3), unique()+strings.Repeat("x", r.IntN(size)), upTo(r, 10*time.Millisecond)
		writers.Go(func() {
			sleep(n.ctx, delay)
			n.write(n.ctx, consulStore{n.history, s}, key, value)
		})
	}
	writers.Wait()
}

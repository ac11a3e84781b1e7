package sharednode

import (
	"context"
	"iter"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/replica/deadline"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Machine provides a server's latest state.
type Machine interface{ View() *state.View }

// Raft reports who leads the cluster.
type Raft interface {
	// Leading reports whether this server is the leader.
	Leading() bool
	// Leader returns the leader's node ID, if this server knows a leader.
	Leader() (id string, ok bool)
}

// Timers runs the timers of all shared nodes while this server is the leader, even if the server is
// not a member of any. It removes members that stop sending heartbeats, expires TTL checks, and
// deregisters instances that stay critical.
type Timers struct {
	// NodeName is the name of this server.
	NodeName string
	Machine  Machine
	Raft     Raft
	Replica  *replica.Store
	// OutputInterval is the setting check_update_interval.
	OutputInterval time.Duration
	Logger         *slog.Logger

	// nodes holds the timers of each shared node that has members, by the node's name as stored in
	// the state. The map is replaced, never modified.
	nodes atomic.Pointer[map[string]*nodeTimers]
	// silences holds, for each node, how long most of its instances have been unresponsive.
	// [Timers.Observe] replaces the map, and never modifies it.
	silences atomic.Pointer[map[nodeEpoch]time.Duration]
}

// nodeTimers holds the timers of one shared node. When it is replaced by a new nodeTimers, all
// timers restart with their full durations.
type nodeTimers struct {
	*Timers
	name  string
	epoch uint64
	stop  context.CancelFunc

	members       deadline.Tracker[shared.Member]
	ttls          deadline.Tracker[shared.Timer]
	removals      deadline.Tracker[shared.Timer]
	outputs       outputs
	reports       sync.Map                  // maps runnerKey to the latest ttlReport
	lastHeartbeat atomic.Pointer[time.Time] // time of the latest heartbeat of any member
}

// of returns the timers of a shared node, or nil if they are not running. A caller need not renew
// timers that are not running, because they will start with their full durations.
func (t *Timers) of(name string) *nodeTimers {
	if nodes := t.nodes.Load(); nodes != nil {
		return (*nodes)[name]
	}
	return nil
}

// Run runs the timers of all shared nodes until ctx is done. ctx must end with this server's
// leadership term.
func (t *Timers) Run(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer t.nodes.Store(nil)
	var w mvcc.Watch
	defer w.Reset()
	var before map[string]*nodeTimers
	for ok := true; ok; ok = w.Wait(ctx, nil) && backoff.Sleep(ctx, gatherTime) {
		w.Reset()
		v, nodes := t.Machine.View(), map[string]*nodeTimers{}
		w.Add(v.Gone())
		for _, row := range v.Shared.Nodes(&w) {
			if len(row.Members) == 0 {
				continue
			}
			nodes[row.Name] = before[row.Name]
			if nodes[row.Name] == nil || nodes[row.Name].epoch != v.Epoch() {
				nodes[row.Name] = &nodeTimers{Timers: t, name: row.Name, epoch: v.Epoch()}
			}
		}
		// Store the timers where other goroutines find them before starting the timers. Otherwise a
		// timer could already be running while a renewal still fails to find it.
		t.nodes.Store(&nodes)
		for name, n := range before {
			if nodes[name] != n {
				n.stop()
			}
		}
		for _, n := range nodes {
			if n.stop == nil {
				n.start(ctx, &tasks)
			}
		}
		before = nodes
	}
}

func (n *nodeTimers) start(ctx context.Context, tasks *sync.WaitGroup) {
	ctx, n.stop = context.WithCancel(ctx)
	tasks.Go(func() {
		deadline.Run(ctx, &n.members, deadline.Source[shared.Member]{
			All: n.allMembers, Expire: n.expireMembers, Serving: n.Raft.Leading, What: "members of a shared node", Logger: n.Logger,
		})
	})
	tasks.Go(func() {
		changes := n.changedTimers(false, func(*state.View, *mvcc.Watch) {})
		deadline.Run(ctx, &n.ttls, deadline.Source[shared.Timer]{
			Changes: changes, Expire: n.expireTimers, Serving: n.acceptsReports, What: "TTLs of shared checks", Logger: n.Logger,
		})
	})
	tasks.Go(func() {
		pause := n.newRemovalPause()
		deadline.Run(ctx, &n.removals, deadline.Source[shared.Timer]{
			Changes: n.changedTimers(true, pause.update), Expire: n.expireTimers, What: "instances of a shared node", Logger: n.Logger,
			Serving: func() bool { return n.acceptsReports() && !pause.active() },
		})
	})
	tasks.Go(func() {
		for backoff.Sleep(ctx, reportSweepInterval) {
			n.forgetReports()
		}
	})
	tasks.Go(func() {
		n.outputs.run(ctx, n.name, n.OutputInterval, n.Machine.View, func(c *shared.Results) error { return n.apply(ctx, "check_update_interval", c) })
	})
}

func (n *nodeTimers) trackerOf(t shared.Timer) *deadline.Tracker[shared.Timer] {
	if t.Removal {
		return &n.removals
	}
	return &n.ttls
}

// acceptsReports reports whether TTL updates can currently reach this server: it is the leader, and
// some member has sent a heartbeat within maxSilence.
func (n *nodeTimers) acceptsReports() bool {
	heard := n.lastHeartbeat.Load()
	return heard != nil && time.Since(*heard) <= maxSilence && n.Raft.Leading()
}

func (n *nodeTimers) allMembers(w *mvcc.Watch) iter.Seq2[shared.Member, time.Duration] {
	members := n.Machine.View().Shared.Members(n.name, w)
	return func(yield func(shared.Member, time.Duration) bool) {
		for _, m := range members {
			if !yield(m, memberTTL) {
				return
			}
		}
	}
}

func (n *nodeTimers) expireMembers(ctx context.Context, members []shared.Member) error {
	for _, m := range members {
		if err := n.apply(ctx, "leader", &shared.Leave{Node: n.name, Member: m}); err != nil {
			return err
		}
		n.Logger.Warn("a member of a shared node has stopped responding; the others run its checks", "node", n.name, "member", m.Name)
	}
	return nil
}

// countsDown reports whether the leader should count down the timers of a check.
//
// It should not for a check that has no TTL and no result yet. The state starts the removal timer
// at the registration, but the instance must not be removed before its check has run. The state
// machine cannot apply this rule itself, because replaying the log entries of earlier releases has
// to give the same state.
func countsDown(c *shared.Check) bool { return c.Definition.TTL > 0 || c.HasResult }

// changedTimers returns a function for [deadline.Source.Changes], which lists the timers that have
// changed since its previous call. If the parameter removal is true, the function lists
// deregistration timers, and otherwise TTL timers. It also passes each view that it reads to the
// callback observe.
func (n *nodeTimers) changedTimers(removal bool, observe func(*state.View, *mvcc.Watch)) func(*mvcc.Watch) iter.Seq2[shared.Timer, time.Duration] {
	seen := shared.NewTable()
	return func(w *mvcc.Watch) iter.Seq2[shared.Timer, time.Duration] {
		v, changes := n.Machine.View(), map[shared.Timer]time.Duration{}
		observe(v, w)
		for old, now := range v.Shared.Diff(seen, n.name, w) {
			if old != nil {
				for timer := range old.Timers {
					changes[timer] = 0
				}
			}
			if now != nil && countsDown(now) {
				for timer, length := range now.Timers {
					changes[timer] = min(length, maxTimer)
				}
			}
		}
		seen = v.Shared
		maps.DeleteFunc(changes, func(t shared.Timer, _ time.Duration) bool { return t.Removal != removal })
		return maps.All(changes)
	}
}

func (n *nodeTimers) expireTimers(ctx context.Context, timers []shared.Timer) error {
	v, byCause := n.Machine.View(), map[string][]shared.Expiry{}
	for _, timer := range timers {
		c := v.Shared.Check(n.name, timer.CheckID)
		if c == nil || !c.Runs(timer) || v.Epoch() != n.epoch {
			continue
		}
		e, cause := shared.Expiry{Timer: timer}, "deregister_critical_service_after"
		if !timer.Removal {
			e.Output, cause = check.ExpiredOutput(n.outputs.latest(c, v.Health.Check(n.name, c.ID))), "TTL"
		}
		byCause[cause] = append(byCause[cause], e)
	}
	for cause, all := range byCause {
		for batch := range batches(all, func(e shared.Expiry) int { return len(e.Timer.CheckID) + len(e.Output) }) {
			if err := n.apply(ctx, cause, &shared.Expire{Node: n.name, Timers: batch}); err != nil {
				return err
			}
			for _, e := range batch {
				n.Logger.Warn("a timer of a shared check has expired", "node", n.name, "check", e.Timer.CheckID, "timer", cause)
			}
		}
	}
	return nil
}

// apply executes a command on behalf of the leader. cause is recorded in the history as the
// command's origin.
func (t *Timers) apply(ctx context.Context, cause string, cmd any) error {
	return t.Replica.ApplyOwn(ctx, mvcc.WriteOptions{Origin: mvcc.Origin{Node: t.NodeName, Endpoint: cause}}, cmd)
}

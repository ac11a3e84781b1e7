package sharednode

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// removalPause decides when to pause the timers that deregister a node's critical instances. If
// most instances are unresponsive, the servers are probably cut off from them. Deregistering those
// instances would do lasting harm, because applications do not register again.
type removalPause struct {
	*silence
	logger *slog.Logger
	began  atomic.Pointer[time.Time] // start of the pause; nil if there is none
}

// newRemovalPause returns the removalPause that this server uses after it has become the leader.
// [Timers.Observe] may have found that most of the node's instances have already been unresponsive
// for some time. The pause is then backdated by that time, so that a change of leader does not
// restart the time limit maxRemovalPause.
func (n *nodeTimers) newRemovalPause() *removalPause {
	p := &removalPause{silence: newSilence(n.name), logger: n.Logger}
	if lasted := n.silentFor(nodeEpoch{n.name, n.epoch}); lasted > 0 {
		p.began.Store(new(time.Now().Add(-lasted)))
	}
	return p
}

// active reports whether the removal timers are paused. It is safe to call concurrently with
// update.
func (p *removalPause) active() bool {
	began := p.began.Load()
	return began != nil && time.Since(*began) < maxRemovalPause
}

// update starts or ends the pause, depending on whether most instances in v are unresponsive.
func (p *removalPause) update(v *state.View, w *mvcc.Watch) {
	switch {
	case !p.affectsMost(v, w):
		p.began.Store(nil)
	case p.began.Load() == nil:
		p.began.Store(new(time.Now()))
		p.logger.Warn("most instances of a shared node are unresponsive, which suggests a network partition; postponing their deregistration",
			"node", p.node, "silent", len(p.instances), "instances", v.Shared.Node(p.node, nil).Instances, "limit", maxRemovalPause)
	}
}

// nodeEpoch identifies a shared node within one epoch of the state. A new epoch begins whenever a
// snapshot replaces the state.
type nodeEpoch struct {
	name  string
	epoch uint64
}

// Observe measures for how long most instances of each shared node have been unresponsive, until
// ctx is done. It runs on every server, so that a new leader can continue a pause of the removal
// timers instead of restarting it. Time without a leader does not count, because the state may then
// be outdated.
//
// The measurement is kept in memory, so a server that restarts or loads a snapshot counts from
// zero. That only delays the deregistrations.
func (t *Timers) Observe(ctx context.Context) error {
	var before map[nodeEpoch]*silence
	for backoff.Sleep(ctx, silenceInterval) {
		if _, known := t.Raft.Leader(); !known {
			continue
		}
		v, nodes, lasted := t.Machine.View(), map[nodeEpoch]*silence{}, map[nodeEpoch]time.Duration{}
		for _, row := range v.Shared.Nodes(nil) {
			key := nodeEpoch{row.Name, v.Epoch()}
			nodes[key] = before[key]
			if nodes[key] == nil {
				nodes[key] = newSilence(row.Name)
			}
			if nodes[key].affectsMost(v, nil) {
				lasted[key] = t.silentFor(key) + silenceInterval
			}
		}
		before = nodes
		t.silences.Store(&lasted)
	}
	return nil
}

func (t *Timers) silentFor(node nodeEpoch) time.Duration {
	if lasted := t.silences.Load(); lasted != nil {
		return (*lasted)[node]
	}
	return 0
}

// silence tracks which instances of a shared node are silent, which means that a check is critical
// because the instance does not respond; see [isSilent].
type silence struct {
	node      string
	seen      shared.Table
	checks    map[string]string // service ID by check ID, for each silent check
	instances map[string]int    // number of silent checks by service ID, if not zero
}

func newSilence(node string) *silence {
	return &silence{node: node, seen: shared.NewTable(), checks: map[string]string{}, instances: map[string]int{}}
}

// affectsMost updates s with the checks that have changed since the previous call. It reports
// whether more than half of the node's instances, and at least minSilent, are silent.
func (s *silence) affectsMost(v *state.View, w *mvcc.Watch) bool {
	for old, now := range v.Shared.Diff(s.seen, s.node, w) {
		if old != nil {
			s.forget(old.ID)
		}
		if now == nil {
			continue
		}
		if row := v.Health.Check(s.node, now.ID); isSilent(now, row) {
			s.checks[now.ID] = row.ServiceID
			s.instances[row.ServiceID]++
		}
	}
	s.seen = v.Shared
	node, silent := v.Shared.Node(s.node, w), len(s.instances)
	return node != nil && silent >= minSilent && 2*silent > node.Instances
}

func (s *silence) forget(check string) {
	if instance, ok := s.checks[check]; ok {
		delete(s.checks, check)
		s.instances[instance]--
		if s.instances[instance] == 0 {
			delete(s.instances, instance)
		}
	}
}

// silentCauses lists substrings of the errors with which the operating system, net/http and gRPC
// report that no response arrived.
var silentCauses = []string{
	"timeout", "timed out", "deadline exceeded", "DeadlineExceeded", "no route to host", "network is unreachable",
	"did not properly respond", "unreachable host", "unreachable network", // these three are the wordings on Windows
}

// isSilent reports whether a check is critical because nothing was heard from its instance. It
// decides by the text of the check's output, because the state records the cause of a failure
// nowhere else. A wrong guess at worst delays the removal of instances that are already critical.
func isSilent(c *shared.Check, row *health.Check) bool {
	switch {
	case row.Status != health.Critical:
		return false
	case c.Definition.TTL > 0:
		return c.TTLSince == 0
	case !c.HasResult, strings.HasPrefix(row.Output, "HTTP "):
		// An output that begins with "HTTP " shows that a response arrived. Do not search it,
		// because its body can contain any text.
		return false
	}
	// With discard_check_output, the output is empty and the cause is unknown. Assume that the
	// target did not respond.
	return row.Output == "" || slices.ContainsFunc(silentCauses, func(cause string) bool { return strings.Contains(row.Output, cause) })
}

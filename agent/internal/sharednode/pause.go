package sharednode

import (
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/kv/mvcc"
)

// removalPause decides when the removal timers of a node stand still. If most instances are silent, the servers
// are probably cut off from them, and applications do not register again.
type removalPause struct {
	node   string
	logger *slog.Logger
	began  atomic.Pointer[time.Time] // nil unless most instances are silent

	seen      shared.Table
	checks    map[string]string // the instance of each silent check
	instances map[string]int    // the number of silent checks of each instance that has any
}

func newRemovalPause(node string, logger *slog.Logger) *removalPause {
	return &removalPause{node: node, logger: logger, seen: shared.NewTable(), checks: map[string]string{}, instances: map[string]int{}}
}

// active reports whether the timers stand still. It may run concurrently with update.
func (p *removalPause) active() bool {
	began := p.began.Load()
	return began != nil && time.Since(*began) < maxRemovalPause
}

// update counts the changes since its last call.
func (p *removalPause) update(v *state.View, w *mvcc.Watch) {
	for old, now := range v.Shared.Diff(p.seen, p.node, w) {
		if old != nil {
			p.forget(old.ID)
		}
		if now == nil {
			continue
		}
		if row := v.Health.Check(p.node, now.ID); isSilent(now, row) {
			p.checks[now.ID] = row.ServiceID
			p.instances[row.ServiceID]++
		}
	}
	p.seen = v.Shared
	switch node, silent := v.Shared.Node(p.node, w), len(p.instances); {
	case node == nil || silent < minSilent || 2*silent <= node.Instances:
		p.began.Store(nil)
	case p.began.Load() == nil:
		p.began.Store(new(time.Now()))
		p.logger.Warn("most instances of a shared node are unresponsive, which suggests a network partition; postponing their deregistration",
			"node", p.node, "silent", silent, "instances", node.Instances, "limit", maxRemovalPause)
	}
}

func (p *removalPause) forget(check string) {
	if instance, ok := p.checks[check]; ok {
		delete(p.checks, check)
		if p.instances[instance]--; p.instances[instance] == 0 {
			delete(p.instances, instance)
		}
	}
}

// silentCauses are the texts with which the system, net/http and gRPC report that no response has arrived.
var silentCauses = []string{"timeout", "timed out", "deadline exceeded", "DeadlineExceeded", "no route to host", "network is unreachable"}

// isSilent reports whether a check is critical because nothing was heard from its instance.
func isSilent(c *shared.Check, row *health.Check) bool {
	switch {
	case row.Status != health.Critical:
		return false
	case c.Definition.TTL > 0:
		return c.TTLSince == 0
	case !c.HasResult, strings.HasPrefix(row.Output, "HTTP "): // the body of a response can contain any text
		return false
	}
	// With discard_check_output, the cause is unknown.
	return row.Output == "" || slices.ContainsFunc(silentCauses, func(cause string) bool { return strings.Contains(row.Output, cause) })
}

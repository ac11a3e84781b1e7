package local

import (
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/kv/mvcc"
)

// InstanceState is the agent-local state of an instance, which the catalog does not store.
type InstanceState struct {
	Service *catalog.Service // shared; must not be modified
	// FromFile reports whether the instance is defined in a configuration file.
	FromFile bool
	// Synced reports whether the catalog is up to date for the instance. Refused reports whether
	// the catalog rejected it; a rejected instance is retried at each full sync.
	Synced, Refused bool
	// Rejection is the catalog's error, if Refused is set.
	Rejection error
	// Checks lists the checks that determine the instance's health: node-level checks first, then
	// its own, each group sorted by ID. The gossip health check, which the cluster manages, is not
	// included.
	Checks []CheckDetail
}

// CheckDetail is the complete agent-local information about a check.
type CheckDetail struct {
	CheckState
	// Definition describes how the check is run. It is shared and must not be modified.
	Definition *check.Definition
	// LastRun and NextRun are the results of [check.Runner.Schedule]. Both are zero if the check
	// has no runner.
	LastRun, NextRun time.Time
	// OutputDue is when a deferred output-only change will be written to the catalog, or zero if
	// none is pending.
	OutputDue time.Time
}

// InstanceState returns the state of an instance that is registered at this agent.
func (r *Registry) InstanceState(id string) (state InstanceState, ok bool) {
	// The change lock guards the runners. A runner acquires the table's lock while holding its own,
	// so runner locks must not be acquired while the table's lock is held.
	r.change.RLock()
	defer r.change.RUnlock()
	runners := map[string]*check.Runner{}
	r.table.mu.Lock()
	s := r.services[id]
	if s == nil {
		r.table.mu.Unlock()
		return InstanceState{}, false
	}
	state = InstanceState{Service: s.row, FromFile: s.fromFile, Synced: s.synced && !s.refused, Refused: s.refused, Rejection: s.rejection}
	now := time.Now()
	for checkID, c := range r.checks {
		if c.row.ServiceID != "" && c.row.ServiceID != id {
			continue
		}
		state.Checks = append(state.Checks, CheckDetail{CheckState: c.state(now), Definition: &c.def, OutputDue: c.due})
		runners[checkID] = c.runner
	}
	r.table.mu.Unlock()
	for i := range state.Checks {
		d := &state.Checks[i]
		if runner := runners[d.Check.ID]; runner != nil {
			d.LastRun, d.NextRun = runner.Schedule()
		}
	}
	slices.SortFunc(state.Checks, func(a, b CheckDetail) int {
		if ofNode := a.Check.ServiceID == ""; ofNode != (b.Check.ServiceID == "") {
			if ofNode {
				return -1
			}
			return 1
		}
		return strings.Compare(a.Check.ID, b.Check.ID)
	})
	return state, true
}

// Origins recorded for writes that no caller requested: anti-entropy writes, and the removal of an
// instance that was critical for too long.
const (
	syncOrigin  = "anti-entropy"
	sweepOrigin = "deregister_critical_service_after"
)

// turnedBy records the caller that changed the status of a TTL check. A TTL expiry has no caller.
// The table's lock must be held.
func (c *localCheck) turnedBy() {
	switch {
	case c.def.Kind() != check.TTL:
	case c.called == c.row.Status:
		c.asker = c.caller
	default:
		c.asker = mvcc.Origin{}
	}
}

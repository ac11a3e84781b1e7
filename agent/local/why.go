package local

import (
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

// InstanceState is the agent-local state of an instance, which the catalog does not store.
type InstanceState struct {
	Service *catalog.Service // shared; must not be modified
	// FromFile reports whether the instance is defined in a configuration file or by a container's labels.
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
	// LeftBehind reports whether a client has registered the instance again without this check, so
	// that the check is probably a leftover. It is false for a TTL check that has received an
	// update since then. It is also false after the agent has restarted.
	LeftBehind bool
}

// InstanceState returns the state of an instance that is registered at this agent.
func (r *Registry) InstanceState(id string) (state InstanceState, ok bool) {
	// r.switching guards the runners. A runner acquires the table's lock while holding its own,
	// so runner locks must not be acquired while the table's lock is held.
	r.switching.RLock()
	defer r.switching.RUnlock()
	runners, omitted := map[string]*check.Runner{}, map[string]time.Time{}
	r.table.mu.Lock()
	s := r.services[id]
	if s == nil {
		r.table.mu.Unlock()
		return InstanceState{}, false
	}
	state = InstanceState{Service: s.row, FromFile: s.source != fromClient, Synced: s.synced && !s.refused, Refused: s.refused, Rejection: s.rejection}
	now := time.Now()
	for _, owner := range []string{"", id} {
		for checkID := range r.owned[owner] {
			c := r.checks[checkID]
			state.Checks = append(state.Checks, CheckDetail{CheckState: c.state(now), Definition: &c.def, OutputDue: c.outputDue})
			runners[checkID], omitted[checkID] = c.runner, c.omitted
		}
	}
	r.table.mu.Unlock()
	for i := range state.Checks {
		d := &state.Checks[i]
		if runner := runners[d.Check.ID]; runner != nil {
			d.LastRun, d.NextRun = runner.Schedule()
		}
		at := omitted[d.Check.ID]
		d.LeftBehind = !at.IsZero() && (d.Definition.Kind() != check.TTL || !d.LastRun.After(at))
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

// These names identify, in the history of changes, the catalog writes that no client requested. The
// why command recognizes them.
//
//   - syncOrigin is for ordinary anti-entropy writes.
//   - sweepOrigin is for the removal of an instance that was critical for too long.
//   - fileSweepOrigin replaces sweepOrigin if the instance comes from a configuration file.
//   - reloadOrigin is for the removal of an instance by a configuration reload.
const (
	syncOrigin      = "anti-entropy"
	sweepOrigin     = "deregister_critical_service_after"
	fileSweepOrigin = sweepOrigin + " in a file"
	reloadOrigin    = "reload"
	// labelsOrigin is for changes to the instances that the labels of containers define.
	labelsOrigin = "docker_services"
)

// sweptBy returns the origin that the history of changes records when an instance is removed by
// DeregisterCriticalServiceAfter.
func (t *table) sweptBy(id string) mvcc.Origin {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.services[id]; s != nil && s.source != fromClient {
		return mvcc.Origin{Node: t.name, Endpoint: fileSweepOrigin}
	}
	return mvcc.Origin{Node: t.name, Endpoint: sweepOrigin}
}

// remover returns the origin to record for the instances that the plan removes. The caller must
// hold the table's lock.
func (p *plan) remover() mvcc.Origin {
	if p.reload {
		return mvcc.Origin{Node: p.table.name, Endpoint: reloadOrigin}
	}
	return p.by
}

// noteOmitted sets the omitted time of each check that an instance keeps although a client's new
// registration of that instance does not define the check. The caller must hold t.mu.
func (t *table) noteOmitted(p *plan) {
	if p.reload {
		return
	}
	for service := range p.services {
		for id := range t.owned[service] {
			if c := t.checks[id]; p.checks[id] == nil && c.source == fromClient && c.def.Kind() != "" {
				c.omitted = time.Now()
			}
		}
	}
}

// attributeStatusChange records which client has changed the status of a TTL check, so that the
// catalog write can name that client. If the TTL has expired instead, the write is attributed to
// this agent. The caller must hold the table's lock.
func (c *localCheck) attributeStatusChange() {
	switch {
	case c.def.Kind() != check.TTL:
	case c.callerStatus == c.row.Status:
		c.origin = c.caller
	default:
		c.origin = mvcc.Origin{}
	}
}

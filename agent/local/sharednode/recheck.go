package sharednode

import (
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/shared"
)

// runnerKey identifies a shared check together with the version of its definition.
type runnerKey struct {
	node, id string
	defined  uint64
}

func keyOf(c *shared.Check) runnerKey { return runnerKey{c.Node, c.ID, c.Defined} }

// ttlReport is the latest update of a TTL check that the leader has received.
type ttlReport struct {
	at     time.Time
	status health.Status
}

// Recheck returns this server's results for the checks of an instance on a shared node. Only
// results after the given time count. If serviceID is empty, Recheck covers all checks of the node.
// The results include only the checks that this server runs and, if it is the leader, the TTL
// checks.
func (m *Member) Recheck(timers *Timers, node, serviceID string, since time.Time) map[string]check.Finding {
	v, q := m.view(), &health.NodeChecks{Node: node, ServiceID: serviceID}
	var rows []*health.Check
	if serviceID == "" {
		rows, _ = v.Health.NodeChecks(q, nil)
	} else {
		rows, _ = v.Health.InstanceChecks(v.Catalog, q, nil)
	}
	findings := map[string]check.Finding{}
	for _, row := range rows {
		c := v.Shared.Check(node, row.ID)
		if c == nil {
			continue
		}
		if runner, ok := m.runners.Load(keyOf(c)); ok {
			// Run the check without a random delay. The limit on concurrent checks already keeps
			// them from all starting at once.
			findings[c.ID] = runner.(*check.Runner).Recheck(since, 0)
		} else if n := timers.of(c.Node); n != nil && c.Definition.TTL > 0 {
			findings[c.ID] = n.finding(c, since)
		}
	}
	return findings
}

func (n *nodeTimers) finding(c *shared.Check, since time.Time) check.Finding {
	stored, _ := n.reports.Load(keyOf(c))
	switch r, _ := stored.(ttlReport); {
	case !r.at.After(since):
		return check.Pending
	case r.status == health.Critical:
		return check.Failed
	case r.status == health.Warning:
		return check.Warned
	}
	return check.Passed
}

// noteReport records the time and status of an application's update of a TTL check, for
// [Member.Recheck]. The check's TTL timer cannot provide that time, because an election or a
// registration also restarts the timer. The record is kept only in the leader's memory, so an
// election loses it.
func (t *Timers) noteReport(c *shared.Check, status health.Status) {
	if n := t.of(c.Node); n != nil {
		n.reports.Store(keyOf(c), ttlReport{time.Now(), status})
	}
}

// forgetReports discards the recorded TTL updates of checks that have been removed or redefined.
func (n *nodeTimers) forgetReports() {
	table := n.Machine.View().Shared
	for key := range n.reports.Range {
		if c := table.Check(n.name, key.(runnerKey).id); c == nil || keyOf(c) != key {
			n.reports.Delete(key)
		}
	}
}

package sharednode

import (
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/shared"
)

// runnerKey identifies one definition of a check.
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

// Recheck returns this server's findings for the checks of an instance on a shared node or, without an ID, for all its
// checks. They cover the checks that it runs and, if timers are those of the leader, the TTL checks.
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
			findings[c.ID] = runner.(*check.Runner).Recheck(since, 0) // the slots spread the runs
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

// noteReport records an update of a check, which may be nil. Its timer is no substitute, because an election or a
// registration restarts that too.
func (t *Timers) noteReport(c *shared.Check, status health.Status) {
	if c == nil {
		return
	}
	if n := t.of(c.Node); n != nil {
		n.reports.Store(keyOf(c), ttlReport{time.Now(), status})
	}
}

// forgetReports drops the reports of checks that were removed or redefined.
func (n *nodeTimers) forgetReports() {
	table := n.View().Shared
	for key := range n.reports.Range {
		if c := table.Check(n.name, key.(runnerKey).id); c == nil || keyOf(c) != key {
			n.reports.Delete(key)
		}
	}
}

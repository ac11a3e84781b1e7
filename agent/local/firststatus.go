package local

import (
	"cmp"
	"strings"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// basis says where the status of a check comes from.
type basis uint8

const (
	// declared is the initial status of a definition, or the status of the check that it has replaced.
	declared basis = iota
	// undecided is the initial status of a check from a file after a start. The catalog may still have a result.
	undecided
	// carried is the status that the check had in an earlier process.
	carried
	// discarded is critical, because the status in an earlier process no longer counts.
	discarded
	// observed is the result of a run or a report in this process.
	observed
)

// listing says what a full sync has learned about a check.
type listing uint8

const (
	unread listing = iota // there has been no full sync
	hidden                // the agent's token may not read the check
	listed                // the catalog has the check, and its node has not failed
	lapsed                // the catalog lacks the check, or its node has failed
)

// evidence is what an agent knows about a check that has no result in this process.
type evidence struct {
	def     *check.Definition
	source  source
	saved   *stateRecord // the last result in the data directory, or nil
	boot    string       // the current [bootID]
	wasDown bool         // see [store.wasDown]
	listing listing
	row     *health.Check // in the catalog, or nil
}

// startStatus is the status of a check until its first result.
type startStatus struct {
	status health.Status
	output string
	basis  basis
}

// firstStatus decides the status of a check after a start. A healthy result of an earlier process only bridges a restart
// that the cluster has not noticed: it can keep an instance in discovery, but never brings one back. A TTL check cannot
// be run, so its report stays valid until it expires or the host reboots.
func firstStatus(e evidence) startStatus {
	saved, initial := e.saved, e.def.Status
	failed := startStatus{health.Critical, "", discarded}
	if !isKnownStatus(initial) {
		initial = health.Critical
	}
	if saved != nil && saved.Status == health.Critical {
		return startStatus{saved.Status, saved.Output, carried}
	}
	rebooted := saved != nil && saved.predates(e.boot)
	if e.def.Kind() == check.TTL {
		switch {
		case saved != nil && saved.expired(time.Now().Unix()), rebooted && e.source == fromClient:
			return failed
		case saved != nil && !rebooted:
			return startStatus{saved.Status, saved.Output, carried}
		case e.source != fromClient:
			return startStatus{initial, "", declared}
		}
		return startStatus{health.Critical, "", declared}
	}

	isNew := e.source != fromClient && saved == nil && e.row == nil
	wasDown := e.wasDown && (saved == nil || saved.Heartbeat)
	// The definition in a file may have changed. An alias of a node has no other source while the servers are down.
	awaitsCatalog := e.source != fromClient && e.listing == unread && e.def.AliasNode == ""
	switch {
	case isNew:
		return startStatus{initial, "", undecided}
	case e.row != nil && e.row.Status == health.Critical:
		return startStatus{health.Critical, e.row.Output, discarded}
	case rebooted, wasDown, e.listing == lapsed:
		return failed
	case awaitsCatalog:
		return startStatus{initial, "", undecided}
	case e.row != nil && (saved == nil || saved.Status == e.row.Status):
		return startStatus{e.row.Status, e.row.Output, carried}
	case saved != nil:
		return startStatus{saved.Status, saved.Output, carried}
	}
	return startStatus{initial, "", carried}
}

// decide sets the first status of a check. The caller must hold t.mu, unless the check is not in the table yet.
func (t *table) decide(c *localCheck, l listing, row *health.Check) {
	first := firstStatus(evidence{def: &c.def, source: c.source, saved: c.saved, boot: t.boot, wasDown: t.wasDown, listing: l, row: row})
	c.basis = first.basis
	if first.status != c.row.Status || first.output != "" { // the initial output can explain a faulty target
		next := *c.row
		next.Status, next.Output = first.status, first.output
		c.row = &next
	}
}

// reconsider decides the provisional statuses again, given the node's ID and checks in the catalog. isPartial is set if ACLs
// have omitted some. It returns the IDs of the checks whose status it has discarded.
func (t *table) reconsider(nodeID string, remote []*health.Check, isPartial bool) (ids []string) {
	rows := make(map[string]*health.Check, len(remote))
	for _, row := range remote {
		rows[row.ID] = row
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	// The leader marks the node of an agent with another ID as failed before this agent can have its name.
	isReplaced := nodeID != "" && !strings.EqualFold(nodeID, t.node.ID)
	nodeFailed := rows[health.SerfHealth] != nil && (isReplaced || rows[health.SerfHealth].Status == health.Critical)
	for id, c := range t.checks {
		if !c.isProvisional() {
			continue
		}
		before, row := c.row.Status, cmp.Or(rows[c.listedAs], rows[id])
		if shared, ok := c.sharedID(); ok && row == nil {
			row = rows[shared] // the catalog may not know of the new ID yet
		}
		switch {
		case row != nil && row.ServiceID != c.row.ServiceID && t.services[row.ServiceID] != nil:
			t.decide(c, lapsed, nil) // that is the result of another instance
		case nodeFailed, row == nil && !isPartial:
			t.decide(c, lapsed, row)
		case row == nil:
			t.decide(c, hidden, nil)
		default:
			t.decide(c, listed, row)
		}
		if c.row.Status != before {
			c.recordStatusChange(time.Now())
			t.markUnsynced(c)
		}
		if c.basis == discarded {
			ids = append(ids, id)
		}
		t.recharge(c)
		t.notifiers.notify(topic{healthOf, c.row.ServiceID})
	}
	return ids
}

// isProvisional reports whether a full sync can still replace the status that the check has started with.
func (c *localCheck) isProvisional() bool {
	return (c.basis == undecided || c.basis == carried) && c.def.Kind() != check.TTL
}

// resumedStatus returns the passing or warning status that a polled check had in the previous process, or "". Its
// thresholds then apply to its first run too.
func (c *localCheck) resumedStatus() health.Status {
	if !c.isPolled() || !c.isProvisional() {
		return ""
	}
	var status health.Status
	if c.basis == carried {
		status = c.row.Status
	} else if c.saved != nil {
		status = c.saved.Status
	}
	if status == health.Critical {
		return ""
	}
	return status
}

// observe records that the check has a result, and returns the status that it leads to. tolerated is set for a failed run
// that the thresholds have turned into a warning. Such a warning is only as valid as the status before it.
func (c *localCheck) observe(status health.Status, output string, tolerated bool) health.Status {
	if tolerated && c.isProvisional() {
		c.basis, c.saved = carried, &stateRecord{Status: status, Output: output}
		return status
	}
	if tolerated && c.basis == discarded {
		status = health.Critical
	}
	c.basis, c.saved, c.expires = observed, nil, time.Time{}
	return status
}

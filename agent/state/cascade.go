package state

import (
	"fmt"

	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/session"
)

// This file implements the effects that a change in one table has on other tables, and is the only
// place that does. Each function implements one such rule.

// nodeGone deletes a node, together with its instances, checks and sessions, and the record of its
// agent's last full sync.
func (tx *Txn) nodeGone(node string) {
	for _, s := range tx.Catalog().ServicesOn(node) {
		tx.serviceGone(node, s.ID)
	}
	for _, c := range tx.Health().ChecksOn(node) {
		tx.checkGone(node, c.ID)
	}
	for _, s := range tx.Sessions().On(node) {
		tx.sessionGone(s.ID)
	}
	tx.Catalog().DeleteNode(node)
	tx.syncs().Delete(syncKey(node))
	if tx.isShared(node) {
		tx.shared().DeleteNode(node)
	}
}

// serviceGone deletes a service instance together with its checks.
func (tx *Txn) serviceGone(node, id string) {
	for _, c := range tx.Health().ChecksOf(node, id) {
		tx.checkGone(node, c.ID)
	}
	if tx.Catalog().DeleteService(node, id) != nil && tx.isShared(node) {
		tx.shared().InstanceGone(node, id)
	}
}

// checkGone deletes a check. It raises the index of each service whose health the check affected,
// and ends the sessions that depend on the check.
func (tx *Txn) checkGone(node, id string) {
	if old := tx.Health().DeleteCheck(node, id); old != nil {
		tx.touchServicesOfCheck(old)
		tx.endLinkedSessions(old)
		if tx.isShared(node) {
			tx.shared().DeleteCheck(node, id)
		}
	}
}

// storeCheck writes a check. If that changes the check, storeCheck raises the index of each service
// whose health either version affects. If the check has become critical, it ends the sessions that
// depend on the check.
func (tx *Txn) storeCheck(c health.Check) {
	old, now := tx.Health().SetCheck(c)
	if now == nil {
		return
	}
	if old != nil && old.ServiceID != now.ServiceID {
		tx.touchServicesOfCheck(old)
	}
	tx.touchServicesOfCheck(now)
	if now.Status == health.Critical && (old == nil || old.Status != health.Critical) {
		tx.endLinkedSessions(now)
	}
}

// endLinkedSessions ends the sessions that depend on the check c.
func (tx *Txn) endLinkedSessions(c *health.Check) {
	for _, s := range tx.Sessions().LinkedTo(c.Node, c.ID) {
		tx.sessionGone(s.ID)
	}
}

// sessionGone ends a session. It releases or deletes the keys that the session has locked, and
// deletes the prepared queries that are bound to it. It also makes the checks of type "session"
// that monitor it critical, which can end further sessions.
func (tx *Txn) sessionGone(id string) {
	s := tx.Sessions().Session(id)
	if s == nil {
		return
	}
	tx.Sessions().Delete(id)
	if tx.base.TimedDelays() {
		tx.KV().TimeDelays()
	}
	tx.KV().SessionGone(id, s.Behavior == session.Delete, s.Delay())
	tx.Prepared().SessionGone(id)
	tx.updateSessionChecks(s, health.Critical, "is invalid")
}

// updateSessionChecks sets the status of the checks that monitor the session s. Those are the
// checks of type "session" on the session's node whose SessionName is the session's name. The
// parameter "is" ends their output, as in "Session 'ID' is invalid".
func (tx *Txn) updateSessionChecks(s *session.Session, status health.Status, is string) {
	if tx.isShared(s.Node) {
		return // skip the scan: a shared node has no session checks
	}
	for _, c := range tx.Health().ChecksOn(s.Node) {
		if c.Type != typeSession || s.Name == "" || c.Definition.SessionName != s.Name {
			continue
		}
		told := *c
		told.Status, told.Output = status, fmt.Sprintf("Session '%s' %s", s.ID, is)
		tx.storeCheck(told)
	}
}

// typeSession is the type of a check whose status shows whether a session with a given name exists.
const typeSession = "session"

// touchServicesOfCheck raises the index of each service whose health the check c affects. That is
// one service for the check of an instance, and every service on the node for a node check.
func (tx *Txn) touchServicesOfCheck(c *health.Check) {
	if c.ServiceID == "" {
		tx.Catalog().TouchServicesOn(c.Node)
		return
	}
	if s := tx.Catalog().Service(c.Node, c.ServiceID); s != nil {
		tx.Catalog().TouchService(s.Name)
	}
}

// replaceTrafficPolicy stores or deletes the traffic policy of a service. If the policy changes, it
// raises the service's index, which wakes blocking queries and invalidates caches. It skips that
// for a service without instances, which has no index of its own.
func (tx *Txn) replaceTrafficPolicy(service string, next *health.TrafficPolicy, cas *uint64) Result {
	ok, changed := tx.Health().ReplaceTrafficPolicy(service, next, cas)
	if changed && len(tx.base.Catalog.ServiceTags(service)) > 0 {
		tx.Catalog().TouchService(service)
	}
	return Result{OK: ok}
}

// drainStored stores a drain, which takes a node or instance out of service, and raises the index
// of each affected service.
func (tx *Txn) drainStored(d health.Drain) {
	tx.Health().SetDrain(d)
	tx.touchServicesOfDrain(d.Target)
}

// drainGone deletes a drain, and raises the index of each service that the drain affected.
func (tx *Txn) drainGone(target health.DrainTarget) {
	tx.Health().DeleteDrain(target)
	tx.touchServicesOfDrain(target)
}

func (tx *Txn) touchServicesOfDrain(target health.DrainTarget) {
	for _, s := range tx.Catalog().ServicesOn(target.Node) {
		if !target.Selects(s) {
			continue
		}
		tx.Catalog().TouchService(s.Name)
		if tx.Health().TrafficPolicy(s.Name).HasLabels() { // see [Txn.editTrafficPolicy]
			tx.Catalog().TouchServiceList()
		}
	}
}

// bridgeStored registers the catalog node under which a bridge lists its instances. It returns an
// error if another node already has that name.
func (tx *Txn) bridgeStored(d *bridge.Definition) error {
	n := tx.Catalog().Node(d.NodeName())
	if n == nil {
		tx.Catalog().SetNode(d.Node())
	}
	return d.CheckNode(n)
}

// bridgeGone deletes a bridge and its node, and reports whether the bridge existed.
func (tx *Txn) bridgeGone(name string) bool {
	b := tx.bridges().Delete(name)
	if b != nil && b.CheckNode(tx.Catalog().Node(b.NodeName())) == nil {
		tx.nodeGone(b.NodeName())
	}
	return b != nil
}

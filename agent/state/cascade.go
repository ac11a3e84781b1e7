package state

import (
	"fmt"

	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/session"
)

// This file is the only place where the change of one table moves another. Each
// function is one rule, and its body is the rule in order.

// nodeGone: a node takes its instances, its checks, its sessions and the record of its sync with it.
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

// serviceGone: an instance takes its checks with it.
func (tx *Txn) serviceGone(node, id string) {
	for _, c := range tx.Health().ChecksOf(node, id) {
		tx.checkGone(node, c.ID)
	}
	if tx.Catalog().DeleteService(node, id) != nil && tx.isShared(node) {
		tx.shared().InstanceGone(node, id)
	}
}

// checkGone: whoever the check spoke for has changed to its readers, and the sessions that
// depend on it end.
func (tx *Txn) checkGone(node, id string) {
	if old := tx.Health().DeleteCheck(node, id); old != nil {
		tx.touchServicesOfCheck(old)
		tx.endLinkedSessions(old)
		if tx.isShared(node) {
			tx.shared().DeleteCheck(node, id)
		}
	}
}

// checkChanged: whoever the check speaks for, or spoke for, has changed to its
// readers. When it turns critical, the sessions that depend on it end.
func (tx *Txn) checkChanged(old, now *health.Check) {
	if old != nil && old.ServiceID != now.ServiceID {
		tx.touchServicesOfCheck(old)
	}
	tx.touchServicesOfCheck(now)
	if now.Status == health.Critical && (old == nil || old.Status != health.Critical) {
		tx.endLinkedSessions(now)
	}
}

// endLinkedSessions: a check takes the sessions with it that depend on it.
func (tx *Txn) endLinkedSessions(c *health.Check) {
	for _, s := range tx.Sessions().LinkedTo(c.Node, c.ID) {
		tx.sessionGone(s.ID)
	}
}

// sessionGone: a session gives back the keys that it holds, or takes them with it, takes its
// prepared queries with it, and the checks that tell of it turn critical. That may end further
// sessions.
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

// updateSessionChecks: a check of type "session" on the node says whether there is a session of
// the name that it has.
func (tx *Txn) updateSessionChecks(s *session.Session, status health.Status, is string) {
	if tx.isShared(s.Node) {
		return // it has many checks, and none of that type
	}
	for _, c := range tx.Health().ChecksOn(s.Node) {
		if c.Type != typeSession || s.Name == "" || c.Definition.SessionName != s.Name {
			continue
		}
		told := *c
		told.Status, told.Output = status, fmt.Sprintf("Session '%s' %s", s.ID, is)
		if old, now := tx.Health().SetCheck(told); now != nil {
			tx.checkChanged(old, now)
		}
	}
}

// typeSession is the type of a check that tells of a session.
const typeSession = "session"

// touchServicesOfCheck: a check of an instance moves the index of its service, and a check
// of a node those of all services on it.
func (tx *Txn) touchServicesOfCheck(c *health.Check) {
	if c.ServiceID == "" {
		tx.Catalog().TouchServicesOn(c.Node)
		return
	}
	if s := tx.Catalog().Service(c.Node, c.ServiceID); s != nil {
		tx.Catalog().TouchService(s.Name)
	}
}

// replaceTrafficPolicy: a changed policy moves the index of its service, which wakes blocking
// queries and invalidates caches. A service without instances has no index of its own.
func (tx *Txn) replaceTrafficPolicy(service string, next *health.TrafficPolicy, cas *uint64) Result {
	ok, changed := tx.Health().ReplaceTrafficPolicy(service, next, cas)
	if changed && len(tx.base.Catalog.ServiceTags(service)) > 0 {
		tx.Catalog().TouchService(service)
	}
	return Result{OK: ok}
}

// drainStored stores a drain, and moves the index of each service that it affects.
func (tx *Txn) drainStored(d health.Drain) {
	tx.Health().SetDrain(d)
	tx.touchServicesOfDrain(d.Target)
}

// drainGone deletes a drain, and moves the index of each service that it affected.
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

// bridgeStored registers the node of a bridge, unless its name is taken.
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

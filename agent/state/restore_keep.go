package state

import (
	"encoding/hex"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
)

// outputRestored is the output of the checks that a restore makes critical.
const outputRestored = "Restored from a snapshot after the instance was deregistered; critical until the next result"

// KeptRegistrations counts the instances that a restore does not return to the snapshot's state.
type KeptRegistrations struct {
	// Instances are the current ones of agents and shared nodes.
	Instances int
	// Critical and Omitted were deregistered after the snapshot. The former return with critical checks.
	Critical, Omitted int
}

// Keeping returns the snapshot v with the registrations that a [Restore] would keep from the current state.
func (v *View) Keeping(current *View) (*View, KeptRegistrations) {
	tx := v.begin(newRowEncoder(), max(v.Index, current.Index)+1, current.At)
	kept := tx.keepRegistrations(current, v.Cluster(), true)
	return tx.commit(), kept
}

// registrationKeeper carries registrations from the current state into a transaction on a snapshot. It is part of
// applying a [Restore], so its effect must never change once released.
type registrationKeeper struct {
	*Txn
	current *View
	// sameCluster and ofPredecessor relate the snapshot to the current state.
	sameCluster, ofPredecessor bool
	count                      KeptRegistrations
}

func (tx *Txn) keepRegistrations(current *View, source ClusterID, joining bool) KeptRegistrations {
	k := &registrationKeeper{Txn: tx, current: current, sameCluster: source == current.Cluster(), ofPredecessor: hex.EncodeToString(source[:]) == current.Predecessor()}
	nodes, _ := current.Catalog.Nodes(&catalog.Nodes{}, nil)
	for _, n := range nodes {
		if current.hasAgent(n.Name) || current.Shared.Has(n.Name) || (joining && isWrittenByAgent(n)) {
			k.keepNode(n)
			k.keepInstances(n.Name)
			k.keepChecks(n.Name)
		}
	}
	k.keepSharedRecords()
	k.keepDrains()
	nodes, _ = tx.base.Catalog.Nodes(&catalog.Nodes{}, nil)
	for _, n := range nodes {
		switch {
		case tx.isShared(n.Name):
			k.suspendDeregistered(n.Name)
		case tx.base.hasAgent(n.Name) && !current.hasNode(n.Name) && k.descendsFrom(n.CreateIndex):
			k.omitNode(n.Name)
		}
	}
	return k.count
}

// isWrittenByAgent reports whether a node has the ID and the version metadata that every agent gives its own.
func isWrittenByAgent(n *catalog.Node) bool { return n.ID != "" && n.Meta["consul-version"] != "" }

// descendsFrom reports whether the current state descends from the write at an index of the snapshot. If it
// lacks the row of that write, the row was then removed, not lost.
func (k *registrationKeeper) descendsFrom(index uint64) bool {
	b := k.current.basis()
	return (k.ofPredecessor && index <= b.Forked) || (k.sameCluster && (index <= b.Survived || index >= b.Recovery))
}

// supersedes reports whether the current state of an agent's node is better evidence than a row that
// only the snapshot has.
func (k *registrationKeeper) supersedes(node string, created uint64) bool {
	return !k.current.Shared.Has(node) && (k.current.syncedAt(node) > 0 || k.descendsFrom(created))
}

func (k *registrationKeeper) omitNode(name string) {
	k.count.Omitted += len(k.Catalog().ServicesOn(name))
	k.nodeGone(name)
}

func (k *registrationKeeper) omitInstance(node, id string) {
	k.count.Omitted++
	k.serviceGone(node, id)
}

// keepNode writes a node, in place of one with its ID or one of another kind with its name.
func (k *registrationKeeper) keepNode(n *catalog.Node) {
	if renamed := k.Catalog().NodeByID(n.ID); renamed != nil && !catalog.SameName(renamed.Name, n.Name) {
		k.omitNode(renamed.Name)
	}
	isShared := k.current.Shared.Has(n.Name)
	if k.isShared(n.Name) != isShared {
		k.omitNode(n.Name)
	}
	k.Catalog().SetNode(*n)
	if isShared && k.shared().Node(n.Name) == nil {
		k.shared().AddNode(n.Name)
	}
	if k.current.syncedAt(n.Name) > 0 {
		k.setSynced(n.Name)
	}
}

func (k *registrationKeeper) keepInstances(node string) {
	for _, s := range k.Catalog().ServicesOn(node) {
		if k.current.Catalog.Instance(node, s.ID) == nil && (k.supersedes(node, s.CreateIndex) || k.losesCheck(s)) {
			k.omitInstance(node, s.ID)
		}
	}
	detail, _ := k.current.Catalog.NodeServices(&catalog.NodeServices{Node: node}, nil)
	for _, s := range detail.Services {
		if k.current.Shared.Has(node) && k.Catalog().Service(node, s.ID) == nil {
			k.shared().InstanceAdded(node)
		}
		k.Catalog().SetService(*s)
		if s.ID != catalog.ServerService {
			k.count.Instances++
		}
	}
}

// losesCheck reports whether a current check has the ID of a check of s, without which s could look healthy.
func (k *registrationKeeper) losesCheck(s *catalog.Service) bool {
	for _, c := range k.Health().ChecksOf(s.Node, s.ID) {
		if k.current.Health.Check(s.Node, c.ID) != nil {
			return true
		}
	}
	return false
}

// keepChecks gives the current instances of a node exactly their current checks.
func (k *registrationKeeper) keepChecks(node string) {
	for _, c := range k.Health().ChecksOn(node) {
		ownerKept := k.current.Catalog.Instance(node, c.ServiceID) != nil || (c.ServiceID == "" && k.supersedes(node, c.CreateIndex))
		if ownerKept && k.current.Health.Check(node, c.ID) == nil {
			k.checkGone(node, c.ID)
		}
	}
	checks, _ := k.current.Health.NodeChecks(&health.NodeChecks{Node: node}, nil)
	for _, c := range checks {
		if old, now := k.Health().SetCheck(*c); now != nil {
			k.checkChanged(old, now)
		}
	}
}

// keepSharedRecords carries what the shared nodes have beside the catalog.
func (k *registrationKeeper) keepSharedRecords() {
	k.base.Shared.Rows(func(row any) bool {
		switch row.(type) {
		case *shared.Receipt, *shared.Replacement:
			k.load(row, nil)
		}
		return true
	})
	k.current.Shared.Rows(func(row any) bool {
		switch r := row.(type) {
		case *shared.Node:
			n, counted := *r, k.shared().Node(r.Name)
			n.Instances, n.Checks = counted.Instances, counted.Checks
			k.load(nil, &n)
		case *shared.Check:
			k.shared().SetCheck(*r)
		default:
			k.load(nil, row)
		}
		return true
	})
}

// keepDrains carries the current drains, and omits those that were ended after the snapshot. Otherwise a restore
// would send traffic to a host under repair, or take out one that has long returned.
func (k *registrationKeeper) keepDrains() {
	old, _ := k.base.Health.Drains(k.base.Catalog, nil)
	for _, s := range old {
		if k.descendsFrom(s.Drain.Index) {
			k.drainGone(s.Drain.Target)
		}
	}
	current, _ := k.current.Health.Drains(k.current.Catalog, nil)
	for _, s := range current {
		k.drainStored(*s.Drain)
	}
}

// suspendDeregistered keeps traffic from the instances that have left a shared node since the snapshot. One
// without a check is omitted, because nothing could show whether it runs.
func (k *registrationKeeper) suspendDeregistered(node string) {
	for _, s := range k.Catalog().ServicesOn(node) {
		switch {
		case k.current.SharedInstance(node, s.ID) != nil || !k.descendsFrom(s.CreateIndex):
		case k.failChecks(s):
			k.count.Critical++
		default:
			k.omitInstance(node, s.ID)
		}
	}
}

// failChecks makes the checks of a shared instance critical until their next result, and reports whether it has any.
func (k *registrationKeeper) failChecks(s *catalog.Service) (found bool) {
	for _, row := range k.Health().ChecksOf(s.Node, s.ID) {
		if c := k.shared().Check(s.Node, row.ID); c != nil {
			next := shared.Check{Node: c.Node, ID: c.ID, Definition: c.Definition, Defined: k.index}
			next.StartTimers(health.Critical, k.index)
			k.shared().SetCheck(next)
			k.setSharedStatus(c, health.Critical, outputRestored)
			found = true
		}
	}
	return found
}

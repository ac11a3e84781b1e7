package state

import (
	"encoding/hex"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
)

// outputRestored is the output of the checks that a restore makes critical, because their instance
// was deregistered after the snapshot was taken.
const outputRestored = "Restored from a snapshot after the instance was deregistered; critical until the next result"

// KeptRegistrations counts the instances that differ from the snapshot after a restore with
// [Restore.KeepRegistrations].
type KeptRegistrations struct {
	// Instances is the number of current instances of agents and shared nodes that were kept.
	Instances int
	// Critical and Omitted count the snapshot's instances that were deregistered after it was
	// taken. Critical counts those that are restored with critical checks, and Omitted those that
	// are not restored.
	Critical, Omitted int
	// Policies lists the services whose current traffic policy stays. OmittedPolicies lists those whose
	// policy was deleted after the snapshot. ChangesPolicies is set if the result's policies differ
	// from the snapshot's.
	Policies, OmittedPolicies []string
	ChangesPolicies           bool
}

// Keeping previews a restore with KeepRegistrations and KeepPolicies. It returns the snapshot v, merged
// with the registrations that the restore would keep from the state current. The leader uses the
// preview to check that the result fits in memory, and to report what was kept.
func (v *View) Keeping(current *View) (*View, KeptRegistrations) {
	tx := v.begin(newRowEncoder(), max(v.Index, current.Index)+1, current.At)
	k := tx.keeper(current, v.Cluster())
	k.keepRegistrations(true)
	k.keepPolicies()
	return tx.commit(), k.count
}

// registrationKeeper copies registrations from the current state into a transaction on a restored
// snapshot. It is part of applying a [Restore], so its effect must never change once released.
type registrationKeeper struct {
	*Txn
	current *View
	// sameCluster is set if the snapshot has the current cluster's ID. ofPredecessor is set if it
	// has the ID of the cluster from which the current one was recovered.
	sameCluster, ofPredecessor bool
	count                      KeptRegistrations
}

func (tx *Txn) keeper(current *View, source ClusterID) *registrationKeeper {
	return &registrationKeeper{Txn: tx, current: current, sameCluster: source == current.Cluster(), ofPredecessor: hex.EncodeToString(source[:]) == current.Predecessor()}
}

func (k *registrationKeeper) keepRegistrations(joining bool) {
	tx, current := k.Txn, k.current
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
}

// isWrittenByAgent reports whether a node has an ID and the "consul-version" metadata, which every
// agent sets when it registers its own node.
func isWrittenByAgent(n *catalog.Node) bool { return n.ID != "" && n.Meta["consul-version"] != "" }

// descendsFrom reports whether the current state has applied the write that has the given index in
// the snapshot. If so, and the current state lacks the row of that write, then the row was
// deliberately removed and not lost.
func (k *registrationKeeper) descendsFrom(index uint64) bool {
	b := k.current.basis()
	return (k.ofPredecessor && index <= b.Forked) || (k.sameCluster && (index <= b.Survived || index >= b.Recovery))
}

// supersedes reports whether a restore that keeps registrations should drop a row that only the
// snapshot has, given the row's node and the index of its creation. It should if the row was
// removed on purpose. That is the case if the node's agent has synced with the current state, or if
// the current state has seen the row's creation. The result is always false for a shared node.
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

// keepNode copies the current node n into the snapshot. It first removes any node of the snapshot
// that conflicts with n. That is a node with the same ID and another name, or a node with the same
// name that differs from n in whether it is shared.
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

// losesCheck reports whether a check of the snapshot's instance s would be overwritten by a current
// check with the same ID. Without that check, s could wrongly appear healthy.
func (k *registrationKeeper) losesCheck(s *catalog.Service) bool {
	return slices.ContainsFunc(k.Health().ChecksOf(s.Node, s.ID), func(c *health.Check) bool {
		return k.current.Health.Check(s.Node, c.ID) != nil
	})
}

// keepChecks copies the current checks of a node into the snapshot. It removes the snapshot's other
// checks of the instances that are kept.
func (k *registrationKeeper) keepChecks(node string) {
	for _, c := range k.Health().ChecksOn(node) {
		ownerKept := k.current.Catalog.Instance(node, c.ServiceID) != nil || (c.ServiceID == "" && k.supersedes(node, c.CreateIndex))
		if ownerKept && k.current.Health.Check(node, c.ID) == nil {
			k.checkGone(node, c.ID)
		}
	}
	checks, _ := k.current.Health.NodeChecks(&health.NodeChecks{Node: node}, nil)
	for _, c := range checks {
		k.storeCheck(*c)
	}
}

// keepSharedRecords copies the current rows of the shared-node table into the snapshot, such as the
// members of each shared node and the definitions of its checks.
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

// keepDrains copies the current drains into the snapshot, and removes the snapshot's drains that
// have been ended since. Otherwise a restore could send traffic to a host that is under repair, or
// drain a host that has long been back in service.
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

// keepPolicies copies the current traffic policies into the snapshot, and removes the snapshot's
// policies that have been deleted since. Otherwise a restore could send traffic to a standby, or
// select an instance that no longer exists.
//
// The current policies can be older than the snapshot's, after an earlier restore or after the servers'
// disks were reverted. The snapshot's policy then stays, for the same reason.
func (k *registrationKeeper) keepPolicies() {
	replace := func(service string, next *health.TrafficPolicy) {
		if _, changed := k.Health().ReplaceTrafficPolicy(service, next, nil); changed {
			k.count.ChangesPolicies = true
		}
	}
	old, oldIndex := k.base.Health.TrafficPolicies(nil)
	current, currentIndex := k.current.Health.TrafficPolicies(nil)
	for _, p := range old {
		if now, _ := k.current.Health.TrafficPolicy(p.Service, nil); now == nil && currentIndex > oldIndex && k.descendsFrom(p.CreateIndex) {
			replace(p.Service, nil)
			k.count.OmittedPolicies = append(k.count.OmittedPolicies, p.Service)
		}
	}
	isOlder := func(p, saved *health.TrafficPolicy) bool {
		if k.sameCluster || k.ofPredecessor {
			return p.ModifyIndex < saved.ModifyIndex
		}
		return p.ModifyIndex < k.current.restored // p itself comes from a snapshot
	}
	for _, p := range current {
		if saved, _ := k.base.Health.TrafficPolicy(p.Service, nil); saved != nil && isOlder(p, saved) {
			continue
		}
		replace(p.Service, p)
		k.count.Policies = append(k.count.Policies, p.Service)
	}
}

// suspendDeregistered handles the snapshot's instances that have since been deregistered from a
// shared node. It makes their checks critical, so that they get no traffic until a check passes. An
// instance without a check is removed instead, because nothing could show whether it is still
// running.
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

// failChecks makes the checks of an instance on a shared node critical until their next result. It
// reports whether the instance has any checks.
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

package state

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// register writes a node, then an instance, then checks. What it refuses, it refuses
// before it writes anything.
func (tx *Txn) register(c *health.Register) *mvcc.Error {
	if err := cmp.Or(tx.guardMoved(c), tx.checkOwners(c)); err != nil {
		return err
	}
	if err := tx.registerNode(c); err != nil {
		return err
	}
	node := tx.Catalog().Node(c.Node.Name)
	if c.Service != nil {
		s := *c.Service
		s.Node = node.Name
		tx.Catalog().SetService(s)
	}
	for _, check := range c.Checks {
		check.Node = node.Name
		if err := tx.registerCheck(check); err != nil {
			return err
		}
	}
	return nil
}

// checkOwners refuses checks of an instance that is neither there nor registered with them.
func (tx *Txn) checkOwners(c *health.Register) *mvcc.Error {
	for i := range c.Checks {
		id := c.Checks[i].ServiceID
		if id == "" || (c.Service != nil && c.Service.ID == id) {
			continue
		}
		if tx.Catalog().Service(c.Node.Name, id) == nil {
			return unknownOwner(&c.Checks[i])
		}
	}
	return nil
}

func unknownOwner(c *health.Check) *mvcc.Error {
	return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("Unknown service ID '%s' for check ID '%s'", c.ServiceID, c.ID)}
}

// registerNode settles who the node is before it is written: a known ID under a
// new name renames its node, and a known name with another ID is taken over only
// from a node that cannot be alive.
func (tx *Txn) registerNode(c *health.Register) *mvcc.Error {
	n := c.Node
	if err := tx.guardShared(n.Name); err != nil {
		return err
	}
	byName, byID := tx.Catalog().Node(n.Name), tx.Catalog().NodeByID(n.ID)
	if c.SkipNodeUpdate && byName != nil {
		return nil
	}
	if byName != nil && n.ID != "" && byName.ID != "" && !strings.EqualFold(byName.ID, n.ID) && tx.alive(byName.Name) {
		return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(
			"failed inserting node: Error while renaming Node ID: %q (%s): Node name %s is reserved by node %s with name %s (%s)",
			n.ID, n.Address, n.Name, byName.ID, byName.Name, byName.Address)}
	}
	if byID != nil && !tx.sameNode(byID.Name, n.Name) {
		tx.nodeGone(byID.Name)
	}
	tx.Catalog().SetNode(n)
	return nil
}

// sameNode compares node names as the catalog does. Earlier log entries keep the comparison of their
// releases, with which two nodes could get the same ID.
func (tx *Txn) sameNode(a, b string) bool {
	if tx.base.Protocol() < recordVersion {
		return strings.EqualFold(a, b)
	}
	return catalog.SameName(a, b)
}

// separateNodeIDs leaves an ID that several nodes share to the one that changed last. It also repairs the index
// of IDs, which lost a shared ID when one of its nodes went, except on servers that have since loaded a snapshot.
func (tx *Txn) separateNodeIDs() {
	nodes, _ := tx.base.Catalog.Nodes(&catalog.Nodes{}, nil)
	owners := map[string]*catalog.Node{}
	for _, n := range nodes {
		id := strings.ToLower(n.ID)
		owner := owners[id]
		if owner == nil || owner.ModifyIndex < n.ModifyIndex {
			owners[id] = n
		}
		if owner == nil || id == "" {
			tx.Catalog().IndexNodeID(n)
			continue
		}
		// The index of IDs may name either node, so both give the ID up first.
		for _, shared := range []catalog.Node{*owner, *n} {
			shared.ID = ""
			tx.Catalog().SetNode(shared)
		}
		tx.Catalog().SetNode(*owners[id])
	}
}

// alive reports whether gossip holds a node for alive. One that gossip never
// heard of is not.
func (tx *Txn) alive(node string) bool {
	c := tx.Health().Check(node, health.SerfHealth)
	return c != nil && c.Status != health.Critical
}

// registerCheck writes a check with the name and tags of its instance.
func (tx *Txn) registerCheck(c health.Check) *mvcc.Error {
	c.ServiceName = ""
	c.ServiceTags = []string{}
	if c.ServiceID != "" {
		s := tx.Catalog().Service(c.Node, c.ServiceID)
		if s == nil {
			return unknownOwner(&c)
		}
		c.ServiceName, c.ServiceTags = s.Name, s.Tags
	}
	if old, now := tx.Health().SetCheck(c); now != nil {
		tx.checkChanged(old, now)
	}
	return nil
}

// deregister removes an instance, a check or a whole node.
func (tx *Txn) deregister(c *catalog.Deregister) error {
	switch {
	case c.ServiceID != "":
		tx.deregisterInstance(c.Node, c.ServiceID)
	case c.CheckID != "":
		tx.checkGone(c.Node, c.CheckID)
	default:
		return tx.removeNode(c.Node)
	}
	return nil
}

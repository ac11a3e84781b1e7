package state

import (
	"cmp"
	"fmt"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

// register applies a registration: it writes the node, then the instance, then the checks. It
// validates the registration first, so that a refusal normally happens before anything is written.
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

// checkOwners returns an error if a check belongs to an instance that neither exists nor is part of
// the same registration.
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

// registerNode writes the node of a registration, and resolves conflicts between its name and ID.
// If the ID exists under another name, the node is renamed, which deletes the old node with
// everything on it. If the name exists with another ID, the registration is refused while that
// other node is alive.
func (tx *Txn) registerNode(c *health.Register) *mvcc.Error {
	n := c.Node
	if err := tx.guardShared(n.Name); err != nil {
		return err
	}
	byName, byID := tx.Catalog().Node(n.Name), tx.Catalog().NodeByID(n.ID)
	if c.SkipNodeUpdate && byName != nil {
		return nil
	}
	if byName != nil && n.ID != "" && byName.ID != "" && !lettercase.Equal(byName.ID, n.ID) && tx.alive(byName.Name) {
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

// sameNode reports whether two node names are equal by the catalog's rules. Before protocol version
// recordVersion, it uses lettercase.Equal, because old log entries must keep their effect. That
// older comparison could let two nodes get the same ID.
func (tx *Txn) sameNode(a, b string) bool {
	if tx.base.Protocol() < recordVersion {
		return lettercase.Equal(a, b)
	}
	return catalog.SameName(a, b)
}

// separateNodeIDs repairs the duplicate node IDs that earlier releases could create. If several
// nodes have the same ID, only the node that changed last keeps it.
//
// It also repairs the index of nodes by ID. That index lost a duplicate ID when one of its nodes
// was deleted, except on servers that have loaded a snapshot since.
func (tx *Txn) separateNodeIDs() {
	nodes, _ := tx.base.Catalog.Nodes(&catalog.Nodes{}, nil)
	owners := map[string]*catalog.Node{}
	for _, n := range nodes {
		id := lettercase.Lower(n.ID)
		owner := owners[id]
		if owner == nil || owner.ModifyIndex < n.ModifyIndex {
			owners[id] = n
		}
		if owner == nil || id == "" {
			tx.Catalog().IndexNodeID(n)
			continue
		}
		// Clear the ID on both nodes, and then give it back to the node that keeps it. The
		// catalog's index by ID may point to either node, and this corrects it.
		for _, shared := range []catalog.Node{*owner, *n} {
			shared.ID = ""
			tx.Catalog().SetNode(shared)
		}
		tx.Catalog().SetNode(*owners[id])
	}
}

// alive reports whether gossip considers a node alive, according to its serfHealth check. A node
// without that check is not alive.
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
	tx.storeCheck(c)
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

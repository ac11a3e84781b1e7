// Package bridge is the table of bridges, which publish the services that ZooKeeper and etcd
// clients register in the catalog. It holds their definitions and status; the leader runs them.
package bridge

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/znode"
)

// Format is the convention by which clients register services.
type Format string

// The formats. GRPC reads the etcd store, and the others the ZooKeeper store.
const (
	Curator   Format = "curator"
	Dubbo     Format = "dubbo"
	Serverset Format = "serverset"
	GRPC      Format = "grpc"
)

const (
	// CheckType is the type of the check that each bridged instance has.
	CheckType = "bridge"
	// NodeMeta is the metadata key whose value names the bridge that owns a node.
	NodeMeta = "muster-bridge"

	nodePrefix = "bridge-"
)

// Definition is the part of a bridge that an operator sets.
type Definition struct {
	Name   string `codec:"Name"`
	Format Format `codec:"Format"`
	// Path is the parent of the services. With GRPC, an empty path selects all keys.
	Path string `codec:"Path"`
	// Token limits what the bridge reads and registers. Queries never return it.
	Token acl.Secret `codec:"Token"`
}

// Bridge is a row of the table.
type Bridge struct {
	Definition  `codec:"Definition"`
	Status      Status `codec:"Status"`
	CreateIndex uint64 `codec:"CreateIndex"`
	ModifyIndex uint64 `codec:"ModifyIndex"`
}

// Status lists the problems that the leader found.
type Status struct {
	// Frozen is the reason why the bridge does not update the catalog, or empty.
	Frozen string `codec:"Frozen"`
	// Skipped holds the first of SkippedCount entries that are not registered.
	Skipped      []Skipped `codec:"Skipped"`
	SkippedCount int       `codec:"SkippedCount"`
}

// Skipped is a znode or key that is not registered.
type Skipped struct {
	Path   string `codec:"Path"`
	Reason string `codec:"Reason"`
}

// Equal reports whether s and o are the same.
func (s Status) Equal(o Status) bool {
	return s.Frozen == o.Frozen && s.SkippedCount == o.SkippedCount && slices.Equal(s.Skipped, o.Skipped)
}

// Check validates d.
func (d *Definition) Check() error {
	switch {
	case d.Name == "" || len(d.Name) > maxName || strings.Trim(d.Name, "abcdefghijklmnopqrstuvwxyz0123456789-") != "":
		return fmt.Errorf("invalid bridge name %.100q: use 1 to %d lowercase letters, digits and hyphens", d.Name, maxName)
	case !slices.Contains([]Format{Curator, Dubbo, Serverset, GRPC}, d.Format):
		return fmt.Errorf("invalid bridge format %.100q: use curator (also for Spring Cloud), dubbo, serverset or grpc", d.Format)
	case len(d.Path) > maxPath:
		return fmt.Errorf("the bridge's path has %d bytes; the limit is %d", len(d.Path), maxPath)
	case len(d.Token) > maxToken:
		return fmt.Errorf("the bridge's token has %d bytes; the limit is %d", len(d.Token), maxToken)
	case strings.ContainsFunc(d.Path, unicode.IsControl):
		return fmt.Errorf("invalid bridge path %q: it contains a control character", d.Path)
	case d.Format != GRPC && !znode.ValidPath(d.Prefix()+"service"):
		return fmt.Errorf(`invalid bridge path %q: a znode path begins with "/" and has no empty, "." or ".." element`, d.Path)
	}
	return nil
}

// Prefix returns the prefix of the paths or keys that the bridge reads.
func (d *Definition) Prefix() string {
	if d.Path == "" {
		return ""
	}
	return strings.TrimSuffix(d.Path, "/") + "/"
}

// Resource returns the kind of ACL rule that covers what the bridge reads.
func (d *Definition) Resource() acl.Resource {
	if d.Format == GRPC {
		return acl.EtcdKey
	}
	return acl.Znode
}

// NodeName returns the name of the node that holds the bridge's instances.
func (d *Definition) NodeName() string { return nodePrefix + d.Name }

// Node returns that node. Its address is a placeholder, because every instance has its own.
func (d *Definition) Node() catalog.Node {
	return catalog.Node{Name: d.NodeName(), Address: "0.0.0.0", Meta: map[string]string{NodeMeta: d.Name}}
}

// CheckNode returns an error if n, the node of that name or nil, does not belong to the bridge.
func (d *Definition) CheckNode(n *catalog.Node) error {
	if n != nil && (n.ID != "" || n.Meta[NodeMeta] != d.Name) {
		return fmt.Errorf("the node name %q is taken by the node at %.256s; deregister that node or use another bridge name", n.Name, n.Address)
	}
	return nil
}

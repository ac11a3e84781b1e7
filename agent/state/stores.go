package state

import "github.com/muster-sd/muster/kv/znode"

// UsesStores reports whether v uses either store or a bridge. Unlike [View.MinProtocol], it takes
// constant time.
func (v *View) UsesStores() bool { return v.Etcd.InUse() || v.Znodes.InUse() || v.Bridges.Len() > 0 }

// MissingStores names the stores that hold data in current, but none in v.
func (v *View) MissingStores(current *View) []string {
	var missing []string
	if current.Etcd.HasData() && !v.Etcd.HasData() {
		missing = append(missing, "etcd")
	}
	if hasPersistentZnodes(current.Znodes) && !hasPersistentZnodes(v.Znodes) {
		missing = append(missing, "ZooKeeper")
	}
	return missing
}

// hasPersistentZnodes ignores built-in nodes, and ephemeral nodes, which no restore preserves.
func hasPersistentZnodes(t *znode.Table) bool {
	status, _ := t.Status(nil)
	builtIn, _ := znode.NewTable().Status(nil)
	return status.Nodes-status.Ephemerals > builtIn.Nodes
}

// Replacing is [View.Rehome] into the cluster whose state is current. It also moves the revision
// and the zxid beyond those that clients have seen, and ends all watches and ZooKeeper sessions.
// A store that neither view uses stays without rows.
func (v *View) Replacing(current *View, restored uint64) *View {
	v = v.Rehome(current.Cluster(), restored)
	tx := v.begin(newRowEncoder(), v.Index, v.At)
	tx.keepCA(current)
	tx.Etcd().Rehome(current.Etcd)
	tx.Znodes().Rehome(current.Znodes.Zxid())
	return tx.commit()
}

package state

import "github.com/muster-sd/muster/kv/znode"

// UsesStores reports whether v uses the etcd store, the ZooKeeper store or a bridge. Unlike
// [View.MinProtocol], it takes constant time.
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

// hasPersistentZnodes reports whether clients have created any persistent znodes. Built-in znodes
// do not count. Neither do ephemeral znodes, because no restore preserves them.
func hasPersistentZnodes(t *znode.Table) bool {
	status, _ := t.Status(nil)
	builtIn, _ := znode.NewTable().Status(nil)
	return status.Nodes-status.Ephemerals > builtIn.Nodes
}

// Replacing prepares the snapshot v to replace the state current, like [View.Rehome]. It also
// advances the etcd revision and the ZooKeeper zxid beyond the values that clients have seen, and
// ends all watches and ZooKeeper sessions. If neither view uses one of those stores, that store
// gets no rows.
func (v *View) Replacing(current *View, restored uint64) *View {
	v = v.Rehome(current.Cluster(), restored)
	tx := v.begin(newRowEncoder(), v.Index, v.At)
	tx.keepCA(current)
	tx.Etcd().Rehome(current.Etcd)
	tx.Znodes().Rehome(current.Znodes.Zxid())
	return tx.commit()
}

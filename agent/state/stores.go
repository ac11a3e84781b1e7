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

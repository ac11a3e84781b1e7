// Package znode is the table behind the ZooKeeper front end: the tree of znodes, their ACLs
// and the sessions that own ephemeral nodes. It does no I/O and reads no clock.
package znode

// Node is a znode. It is immutable once it is in a table.
type Node struct {
	Path string `codec:"Path"`
	// Data is nil for null data, which clients distinguish from empty data.
	Data []byte `codec:"Data"`
	ACL  ACL    `codec:"ACL"`

	// Czxid, Mzxid and Pzxid are the zxids of the creation, the last change of the data and
	// the last change of the list of children.
	Czxid int64 `codec:"Czxid"`
	Mzxid int64 `codec:"Mzxid"`
	Pzxid int64 `codec:"Pzxid"`
	// Ctime and Mtime are the leader's times at Czxid and Mzxid, in Unix milliseconds.
	Ctime int64 `codec:"Ctime"`
	Mtime int64 `codec:"Mtime"`
	// Version and Aversion count the changes of the data and of the ACL.
	Version  int32 `codec:"Version,omitempty"`
	Aversion int32 `codec:"Aversion,omitempty"`
	// Sequence counts the children ever created. It is the next sequential child's suffix.
	Sequence    int32 `codec:"Sequence,omitempty"`
	NumChildren int32 `codec:"NumChildren,omitempty"`

	// Owner is the session of an ephemeral node, and otherwise zero.
	Owner int64 `codec:"Owner,omitempty"`
	// TTL is the number of milliseconds after Mtime at which a childless node expires, or zero.
	TTL int64 `codec:"TTL,omitempty"`
	// Container marks a node that is deleted automatically once its last child has been deleted.
	Container bool `codec:"Container,omitempty"`

	// Index is the Raft index of the last change. It is zero for an unchanged built-in node.
	Index uint64 `codec:"Index"`
}

// Stat is the metadata of a [Node] as ZooKeeper clients receive it.
type Stat struct {
	Czxid          int64 `codec:"Czxid"`
	Mzxid          int64 `codec:"Mzxid"`
	Ctime          int64 `codec:"Ctime"`
	Mtime          int64 `codec:"Mtime"`
	Version        int32 `codec:"Version,omitempty"`
	Cversion       int32 `codec:"Cversion,omitempty"`
	Aversion       int32 `codec:"Aversion,omitempty"`
	EphemeralOwner int64 `codec:"EphemeralOwner,omitempty"`
	DataLength     int32 `codec:"DataLength,omitempty"`
	NumChildren    int32 `codec:"NumChildren,omitempty"`
	Pzxid          int64 `codec:"Pzxid"`
}

// Stat returns the node's metadata.
func (n *Node) Stat() Stat {
	deletions := n.Sequence - n.NumChildren
	return Stat{
		Czxid: n.Czxid, Mzxid: n.Mzxid, Pzxid: n.Pzxid, Ctime: n.Ctime, Mtime: n.Mtime,
		Version: n.Version, Cversion: n.Sequence + deletions, Aversion: n.Aversion,
		EphemeralOwner: n.Owner, DataLength: int32(len(n.Data)), NumChildren: n.NumChildren,
	}
}

// Kind returns "persistent", "ephemeral", "container" or "ttl".
func (n *Node) Kind() string {
	switch {
	case n.Owner != 0:
		return "ephemeral"
	case n.Container:
		return "container"
	case n.TTL != 0:
		return "ttl"
	}
	return "persistent"
}

// size returns the bytes that the node counts against the quota. The node may be nil.
func (n *Node) size() int64 {
	if n == nil || n.Index == 0 {
		return 0
	}
	size := rowBytes + 2*len(n.Path) + len(n.Data) // the map key holds a second copy of the path
	for _, g := range n.ACL {
		size += grantBytes + len(g.Scheme) + len(g.ID)
	}
	return int64(size)
}

// due returns the time, in Unix milliseconds, after which the leader deletes the node. ok is true
// only for a TTL node without children, and for a container whose children have all been deleted.
// Such a container is due at once.
func (n *Node) due() (at int64, ok bool) {
	switch {
	case n.NumChildren > 0:
		return 0, false
	case n.Container:
		return 0, n.Sequence != 0
	}
	return n.Mtime + n.TTL, n.TTL != 0
}

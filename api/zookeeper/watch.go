package zookeeper

import (
	"slices"

	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/kv/znode"
)

// These map the protocol's numbers to kinds of watch: addWatchModes for addWatch requests, and
// watcherTypes for checkWatches and removeWatches requests.
var (
	addWatchModes = map[int32]watchKind{0: watchPersistent, 1: watchRecursive}
	watcherTypes  = map[int32]watchKind{1: watchChildren, 2: watchData, 3: watchAny, 4: watchPersistent, 5: watchRecursive}
)

func (c *conn) addWatch(r *jute.Request) {
	kind, ok := addWatchModes[r.Mode]
	switch {
	case !ok:
		c.reply(r.Header, znode.BadArguments)
	case c.denied(c.access().CheckExists(r.Path)):
		c.auditDenial(c.access(), r.Opcode, r.Path)
		c.reply(r.Header, znode.NoAuth)
	default:
		c.beginReply(r.Header, func(*znode.Table) { c.server.hub.watches.add(c, r.Path, kind) })
		c.out.Int(int32(znode.OK)) // the Java client expects the code again as the body
		c.endReply(znode.OK)
	}
}

// findWatches executes checkWatches and removeWatches.
func (c *conn) findWatches(r *jute.Request) {
	kinds, ok := watcherTypes[r.Mode]
	code := znode.OK
	c.beginReply(r.Header, func(*znode.Table) {
		switch {
		case !ok:
			code = znode.BadArguments
		case c.watcher.paths[r.Path]&kinds == 0:
			code = znode.NoWatcher
		case r.Opcode == jute.RemoveWatches:
			c.server.hub.watches.remove(c, r.Path, kinds)
		}
	})
	c.endReply(code)
}

// setWatches restores the watches that the client had on its previous connection. A one-shot watch
// whose node has changed in the meantime triggers at once. Watches that the token does not allow
// are dropped. That is safe because clients authenticate before they send this request.
func (c *conn) setWatches(r *jute.Request) {
	a, w := c.access(), r.Watches
	permitted := func(paths []string, check func(string) error) []string {
		return slices.DeleteFunc(paths, func(path string) bool {
			denied := c.denied(check(path))
			if denied {
				c.auditDenial(a, r.Opcode, path)
			}
			return denied
		})
	}
	for _, paths := range []*[]string{&w.Data, &w.Exist, &w.Persistent, &w.Recursive} {
		*paths = permitted(*paths, a.CheckExists)
	}
	w.Child = permitted(w.Child, a.CheckRead)
	c.beginReply(r.Header, func(tree *znode.Table) {
		restore := func(paths []string, kind watchKind, missed func(*znode.Node, int64) znode.EventType) {
			for _, path := range paths {
				e := znode.Event{Path: path, Type: missed(tree.Visible(path), w.Zxid)}
				if e.Type != 0 {
					c.notify(&notification{Event: e})
				} else {
					c.server.hub.watches.add(c, path, kind)
				}
			}
		}
		restore(w.Data, watchData, missedData)
		restore(w.Exist, watchData, missedCreation)
		restore(w.Child, watchChildren, missedChildren)
		restore(w.Persistent, watchPersistent, missedNothing)
		restore(w.Recursive, watchRecursive, missedNothing)
	})
	c.endReply(znode.OK)
}

// missedData returns the event that a data watch on n has missed since zxid, or zero. n is nil if
// the node does not exist. The functions below do the same for the other kinds of watch.

func missedData(n *znode.Node, zxid int64) znode.EventType {
	switch {
	case n == nil:
		return znode.NodeDeleted
	case n.Mzxid > zxid:
		return znode.DataChanged
	}
	return 0
}

func missedCreation(n *znode.Node, _ int64) znode.EventType {
	if n != nil {
		return znode.NodeCreated
	}
	return 0
}

func missedChildren(n *znode.Node, zxid int64) znode.EventType {
	switch {
	case n == nil:
		return znode.NodeDeleted
	case n.Pzxid > zxid:
		return znode.ChildrenChanged
	}
	return 0
}

func missedNothing(*znode.Node, int64) znode.EventType { return 0 }

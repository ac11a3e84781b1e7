package zookeeper

import (
	"fmt"
	"net"

	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/kv/znode"
)

// The hub's lock, hub.mu, guards all watcher and watchIndex values.

// watchKind is a bit set of the kinds of watch that one connection has on one path. The kinds are
// independent: unlike in ZooKeeper 3.8, removing a data watch or a child watch never disables part
// of a persistent watch on the same path.
type watchKind uint8

const (
	watchData watchKind = 1 << iota
	watchChildren
	watchPersistent
	watchRecursive

	watchOneShot = watchData | watchChildren
	watchAny     = watchOneShot | watchPersistent | watchRecursive
)

// triggeredBy lists the watches on a node that each event triggers.
var triggeredBy = [...]watchKind{
	znode.NodeCreated:     watchAny &^ watchChildren,
	znode.NodeDeleted:     watchAny,
	znode.DataChanged:     watchAny &^ watchChildren,
	znode.ChildrenChanged: watchChildren | watchPersistent,
}

var errTooManyWatches = fmt.Errorf("watches exceed the limit of %d bytes per connection or %d per server", maxWatchBytes, maxServerWatchBytes)

// watchGroup returns the memory quota that a client's watches are charged to. Each client host has
// its own, so that one client's watches cannot crowd out those of other clients.
func watchGroup(client net.Addr) memory.Group {
	host, _, _ := net.SplitHostPort(client.String())
	return memory.Group{Kind: "ZooKeeper watches from " + host, Family: "ZooKeeper watches"}
}

// watcher holds a connection's watches and unsent notifications.
type watcher struct {
	paths map[string]watchKind
	bytes int // memory of the watches, limited by maxWatchBytes
	group memory.Group

	queue notifications
	// scheduled is true while a goroutine has been started to send the queue, but has not yet taken
	// it.
	scheduled bool
	// lastEvent is the sequence number of the last event that was queued for this connection. It
	// ensures that the client gets an event only once, however many of its watches match.
	lastEvent uint64
}

// watchIndex finds the connections that watch a path.
type watchIndex struct {
	quota  *memory.Quota
	byPath map[string]map[*conn]struct{}
	// total is the number of watched paths, summed over all connections. recursive is how many of
	// them have a recursive watch.
	total, recursive int
	bytes            int
	events           uint64
}

func (x *watchIndex) add(c *conn, path string, kinds watchKind) {
	old := c.watcher.paths[path]
	if old == 0 {
		if c.watcher.bytes > maxWatchBytes || x.bytes > maxServerWatchBytes {
			c.close(errTooManyWatches)
			return
		}
		if err := x.quota.Take(c.watcher.group, len(path)+watchOverhead); err != nil {
			c.close(err)
			return
		}
		if x.byPath[path] == nil {
			x.byPath[path] = map[*conn]struct{}{}
		}
		x.byPath[path][c] = struct{}{}
		x.total++
		x.bytes += len(path) + watchOverhead
		c.watcher.bytes += len(path) + watchOverhead
	}
	if kinds&^old&watchRecursive != 0 {
		x.recursive++
	}
	c.watcher.paths[path] = old | kinds
}

func (x *watchIndex) remove(c *conn, path string, kinds watchKind) {
	old := c.watcher.paths[path]
	if old&kinds == 0 {
		return
	}
	if old&kinds&watchRecursive != 0 {
		x.recursive--
	}
	if rest := old &^ kinds; rest != 0 {
		c.watcher.paths[path] = rest
		return
	}
	delete(c.watcher.paths, path)
	x.quota.Return(c.watcher.group, len(path)+watchOverhead)
	x.total--
	x.bytes -= len(path) + watchOverhead
	c.watcher.bytes -= len(path) + watchOverhead
	if delete(x.byPath[path], c); len(x.byPath[path]) == 0 {
		delete(x.byPath, path)
	}
}

// trigger queues the notifications for an event and removes the one-shot watches that it matches.
func (x *watchIndex) trigger(event znode.Event) {
	e := &notification{Event: event}
	x.events++
	x.triggerAt(e.Path, triggeredBy[e.Type], e)
	if x.recursive == 0 || e.Type == znode.ChildrenChanged {
		return
	}
	for path := e.Path; path != "/"; {
		path = znode.Parent(path)
		x.triggerAt(path, watchRecursive, e)
	}
}

func (x *watchIndex) triggerAt(path string, kinds watchKind, e *notification) {
	for c := range x.byPath[path] {
		matched := c.watcher.paths[path] & kinds
		if matched == 0 || c.watcher.lastEvent == x.events {
			continue
		}
		x.remove(c, path, matched&watchOneShot)
		if c.maySee(e.Event, matched) {
			c.watcher.lastEvent = x.events
			c.notify(e)
		}
	}
}

package zookeeper

import (
	"fmt"
	"net"

	"github.com/muster-sd/muster/agent/memory"
	"github.com/muster-sd/muster/kv/znode"
)

// The hub's lock guards everything in this file.

// watchKind is a set of watches that one connection has on one path.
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

// watchGroup returns the group of a client's address, so that its watches cannot exclude those of others.
func watchGroup(client net.Addr) memory.Group {
	host, _, _ := net.SplitHostPort(client.String())
	return memory.Group{Kind: "ZooKeeper watches from " + host, Family: "ZooKeeper watches"}
}

// watcher holds a connection's watches and unsent notifications.
type watcher struct {
	paths map[string]watchKind
	bytes int // counts against maxWatchBytes
	group memory.Group

	queue notifications
	// scheduled is set while a goroutine is about to take the notifications.
	scheduled bool
	// lastEvent numbers the last event sent. A client gets it once, however many watches match.
	lastEvent uint64
}

// watchIndex finds the connections that watch a path.
type watchIndex struct {
	quota  *memory.Quota // may be nil
	byPath map[string]map[*conn]struct{}
	// total counts the pairs of connection and path, and recursive those with a recursive watch.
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

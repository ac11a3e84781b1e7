package zookeeper

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/kv/znode"
)

// Reasons to close all connections.
var (
	errReplaced = errors.New("a snapshot replaced this server's state")
	errOverflow = fmt.Errorf("more than %d watch events were waiting on this server", maxQueuedEvents)
)

// hub holds the version of the tree that connections read, and all their watches. It publishes each
// new version together with the notifications for the changes that led to it, so that no client
// sees new data before its notification.
type hub struct {
	wake    chan struct{}
	queueMu sync.Mutex
	queued  update

	mu       sync.Mutex
	tree     *znode.Table
	advanced chan struct{}   // closed when tree is replaced
	conns    map[int64]*conn // keyed by the epoch of the connection's session
	watches  watchIndex
}

// update is a new version of the tree, with the watch events that led to it. It waits in the hub's
// queue until the dispatcher publishes it to the connections.
type update struct {
	tree   *znode.Table
	events []znode.Event
	// lost is nil if events is complete. Otherwise it is the reason why events are missing.
	lost error
}

func newHub() *hub {
	return &hub{
		wake: make(chan struct{}, 1), tree: znode.NewTable(), advanced: make(chan struct{}),
		conns: map[int64]*conn{}, watches: watchIndex{byPath: map[string]map[*conn]struct{}{}},
	}
}

func (h *hub) enqueue(t *znode.Table, events []znode.Event, lost error) {
	h.queueMu.Lock()
	defer h.queueMu.Unlock()
	if len(h.queued.events) > maxQueuedEvents {
		lost = errOverflow
	}
	if lost != nil {
		h.queued = update{lost: lost}
	}
	h.queued.tree = t
	if h.queued.lost == nil {
		h.queued.events = append(h.queued.events, events...)
	}
	loop.Wake(h.wake)
}

// run is the dispatcher goroutine. It publishes queued updates until ctx is done.
func (h *hub) run(ctx context.Context) {
	for {
		select {
		case <-h.wake:
		case <-ctx.Done():
			return
		}
		h.queueMu.Lock()
		u := h.queued
		h.queued = update{}
		h.queueMu.Unlock()
		if u.tree != nil {
			h.publish(u)
		}
	}
}

func (h *hub) publish(u update) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if u.lost != nil {
		for _, c := range h.conns {
			c.close(u.lost)
		}
	}
	for _, e := range u.events {
		if e.Type != znode.EpochEnded {
			h.watches.trigger(e)
		} else if c := h.conns[e.Epoch]; c != nil {
			c.epochEnded()
		}
	}
	h.tree = u.tree
	close(h.advanced)
	h.advanced = make(chan struct{})
}

// current returns the published tree, and a channel that is closed when it is replaced.
func (h *hub) current() (*znode.Table, <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.tree, h.advanced
}

// await waits until the tree that connections read has reached the given transaction ID (zxid).
func (h *hub) await(ctx context.Context, zxid int64) error {
	for {
		tree, advanced := h.current()
		if tree.Zxid() >= zxid {
			return nil
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			return fmt.Errorf("this server is at zxid %#x and did not reach %#x in time", tree.Zxid(), zxid)
		}
	}
}

// attach registers a connection with the hub. It returns false instead if the connection's session
// has already ended or moved to another connection.
func (h *hub) attach(c *conn) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.tree.Session(c.session.ID); s == nil || s.Ref() != c.session {
		return false
	}
	h.conns[c.session.Epoch] = c
	c.watcher.paths, c.watcher.group = map[string]watchKind{}, watchGroup(c.socket.RemoteAddr())
	return true
}

// detach forgets a closed connection and its watches.
func (h *hub) detach(c *conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.conns, c.session.Epoch)
	unsent := c.watcher.take()
	unsent.release()
	for path := range c.watcher.paths {
		h.watches.remove(c, path, watchAny)
	}
}

// Package events broadcasts user events by gossip. Each agent applies an event's node, service and
// tag filters, and retains the recent events that match. Events therefore work without a leader,
// but an agent that is offline misses them.
package events

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"uuid"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// version is the value of the Version field of events in the HTTP API.
const version = 1

// Cluster broadcasts an encoded event to all agents, including this one; see membership.Cluster.
type Cluster interface{ AnnounceEvent(payload []byte) error }

// Registry lists the services that are registered with this agent; see local.Registry.
type Registry interface{ Services() []*catalog.Service }

// Config is what a [Log] needs.
type Config struct {
	// Node is the name of this agent's node.
	Node    string
	Cluster Cluster
	// Taken maps the names of internal events, such as those of remote execution, to the functions
	// that handle their payloads. These events are not added to the log.
	Taken  map[string]func(payload []byte)
	Logger *slog.Logger
}

// Log holds the most recent events that reached this agent and match its node and services. Its
// methods are safe for concurrent use.
type Log struct {
	cfg   Config
	heard chan heard
	mu    sync.Mutex
	kept  []*apitype.Event // oldest first; copied on write
	next  chan struct{}    // closed when the next event is added
}

// heard is an encoded event as received from gossip, with its Lamport time.
type heard struct {
	clock   uint64
	payload []byte
}

// New returns an empty log. [Log.Run] fills it.
func New(cfg Config) *Log {
	return &Log{cfg: cfg, heard: make(chan heard, maxWaiting), next: make(chan struct{})}
}

// Fire validates an event and broadcasts it to all agents. It returns the event with its newly
// assigned ID.
func (l *Log) Fire(e apitype.Event) (*apitype.Event, error) {
	id := uuid.NewV4()
	e.ID, e.Version, e.LTime = id.String(), version, 0
	payload := encode(id, &e)
	if len(payload) > apitype.MaxEventSize {
		return nil, invalid("Event of %d bytes (payload: %d) exceeds configured limit of %d bytes", len(payload), len(e.Payload), apitype.MaxEventSize)
	}
	if e.TagFilter != "" && e.ServiceFilter == "" {
		return nil, invalid("Cannot provide tag filter without service filter")
	}
	if _, err := newAudience(&e); err != nil {
		return nil, invalid("%v", err)
	}
	if err := l.cfg.Cluster.AnnounceEvent(payload); err != nil {
		return nil, fmt.Errorf("cannot broadcast the event: %w", err)
	}
	return &e, nil
}

func invalid(format string, args ...any) error {
	return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(format, args...)}
}

// Hear queues an event that was received from gossip. It never blocks, and drops the event if the
// queue is full.
func (l *Log) Hear(clock uint64, payload []byte) {
	select {
	case l.heard <- heard{clock, payload}:
	default:
		l.cfg.Logger.Warn("dropped an event: the queue is full", "limit", maxWaiting)
	}
}

// Run processes the events queued by [Log.Hear] in order, until ctx is canceled.
func (l *Log) Run(ctx context.Context, r Registry) error {
	for {
		select {
		case h := <-l.heard:
			l.process(h, r)
		case <-ctx.Done():
			return nil
		}
	}
}

// process decodes an event and applies its filters. A matching event is passed to its handler in
// [Config.Taken], or else added to the log.
func (l *Log) process(h heard, r Registry) {
	e, err := decode(h.payload)
	if err != nil {
		l.cfg.Logger.Warn("dropped an event", "reason", err)
		return
	}
	to, err := newAudience(e)
	switch {
	case err != nil:
		l.cfg.Logger.Warn("dropped an event", "name", e.Name, "id", e.ID, "reason", err)
		return
	case !to.has(l.cfg.Node, r):
		return
	}
	if take := l.cfg.Taken[e.Name]; take != nil {
		take(e.Payload)
		return
	}
	e.Version, e.LTime = version, h.clock
	l.cfg.Logger.Debug("received an event", "name", e.Name, "id", e.ID)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.kept = append(slices.Clone(l.kept[max(0, len(l.kept)-maxKept+1):]), e)
	close(l.next)
	l.next = make(chan struct{})
}

// Events returns the retained events, oldest first, and a channel that is closed when the next
// event is added. The caller must not modify the list.
func (l *Log) Events() (list []*apitype.Event, next <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.kept, l.next
}

package membership

import (
	"context"

	"github.com/muster-sd/muster/internal/loop"
)

// The kinds of gossip events. The numbers are part of the wire format, so they must never be reused
// or changed. An agent ignores kinds that it does not know.
const (
	// eventReplaced announces that the cluster's state was replaced from a snapshot, which lacks
	// later registrations. The payload is the cluster ID.
	eventReplaced byte = 1
	// EventOfPeople is a user event, which a user fires to all agents. Package events defines the
	// payload.
	EventOfPeople byte = 2
	// eventForgotten announces that the catalog had lost a member's node, or that a clone may have
	// overwritten it. The payload is the member's name, or is empty if many nodes were lost.
	eventForgotten byte = 3
	// EventSurvey asks every agent to send its report to a server that examines the datacenter.
	EventSurvey byte = 4
	// EventConsumers asks one agent to report to a server which of its clients look up a service.
	EventConsumers byte = 5
	// eventSuccessor carries the gossip address of a server whose cluster was recovered from this
	// one, and supersedes it.
	eventSuccessor byte = 6
)

// maxForgotten is the largest number of lost nodes for which each agent gets its own event. Beyond
// it, one event addresses all agents.
const maxForgotten = 8

// AnnounceReplaced asks all agents to run an anti-entropy sync, because a restore has replaced the
// catalog.
func (c *Cluster) AnnounceReplaced() error {
	own := c.ID()
	return c.pool.Broadcast(eventReplaced, own[:])
}

// AnnounceForgotten asks the agents of the named members to run an anti-entropy sync, because the
// catalog had lost their nodes, or has the data of their clones.
func (c *Cluster) AnnounceForgotten(names []string) error {
	if len(names) > maxForgotten {
		return c.pool.Broadcast(eventForgotten, nil)
	}
	for _, name := range names {
		if err := c.pool.Broadcast(eventForgotten, []byte(name)); err != nil {
			return err
		}
	}
	return nil
}

// AnnounceEvent broadcasts an encoded user event to all agents, including this one.
func (c *Cluster) AnnounceEvent(payload []byte) error {
	return c.pool.Broadcast(EventOfPeople, payload)
}

// Hear handles one event from the gossip pool. It may be called before the agent has finished
// starting.
func (c *Cluster) Hear(kind byte, payload []byte) {
	switch kind {
	case eventReplaced:
		if own := c.ID(); own != ([16]byte{}) && string(own[:]) != string(payload) {
			return // the event is about another cluster
		}
		c.logger.Info("a snapshot was restored or the servers were recovered; starting an anti-entropy sync")
	case eventForgotten:
		if len(payload) > 0 && c.name != string(payload) {
			return
		}
		c.logger.Info("nodes were missing from the catalog, or were overwritten; starting an anti-entropy sync")
	case eventSuccessor:
		c.queueSuccessor(payload)
		return
	default:
		return
	}
	loop.Wake(c.replaced) // a sync that is already pending covers this event too
}

// WatchReplaced asks r for an anti-entropy sync whenever the catalog was replaced or has lost this
// agent's node, until ctx is canceled. A client agent learns that from gossip events. A server also
// watches its own state, so it notices a restore even if the server that performed the restore
// crashed before it sent the event.
func (c *Cluster) WatchReplaced(ctx context.Context, r Registry) error {
	gone := c.stateReplaced()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-gone:
			// Start to watch the new state before the sync, so that another restore during the sync
			// is not missed.
			gone = c.stateReplaced()
		case <-c.replaced:
		}
		r.Replaced()
	}
}

// stateReplaced returns a channel that is closed when this server's current state is replaced as a
// whole. It returns nil on a client agent.
func (c *Cluster) stateReplaced() <-chan struct{} {
	if c.view == nil {
		return nil
	}
	return c.view().Gone()
}

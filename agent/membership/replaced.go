package membership

import "context"

// Kinds of events that agents tell each other of by gossip. The numbers cross the
// wire: never reuse, never renumber. Who does not know one takes no notice of it.
const (
	// eventReplaced: the state of the cluster whose ID it carries was replaced by an
	// archive's. What agents registered since that was taken is not in it.
	eventReplaced byte = 1
	// EventOfPeople is what somebody tells all agents. Package events knows what it holds.
	EventOfPeople byte = 2
	// eventForgotten: the catalog had lost the node of the member whose name it carries, or
	// those of many if it carries none.
	eventForgotten byte = 3
	// EventSurvey asks every agent to send its report to a server that examines the datacenter.
	EventSurvey byte = 4
	// EventConsumers asks one agent to send its consumers of a service to a server.
	EventConsumers byte = 5
	// eventSuccessor carries the gossip address of a server whose recovery has replaced this cluster.
	eventSuccessor byte = 6
)

// maxForgotten is how many members are told one by one that their nodes were lost.
const maxForgotten = 8

// TellReplaced has all agents compare what is registered with them with the catalog,
// which a restore has replaced.
func (c *Cluster) TellReplaced() error {
	own := c.ID()
	return c.pool.Broadcast(eventReplaced, own[:])
}

// TellForgotten has the agents of some members compare what is registered with them with
// the catalog, which had lost their nodes.
func (c *Cluster) TellForgotten(names []string) error {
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

// Hear is told each event of the pool once, from before the agent runs.
func (c *Cluster) Hear(kind byte, payload []byte) {
	switch kind {
	case eventReplaced:
		if own := c.ID(); own != ([16]byte{}) && string(own[:]) != string(payload) {
			return // it is about a cluster that this agent does not belong to
		}
		c.logger.Info("a snapshot was restored or the servers were recovered; starting an anti-entropy sync")
	case eventForgotten:
		if len(payload) > 0 && c.name != string(payload) {
			return
		}
		c.logger.Info("nodes were missing from the catalog; starting an anti-entropy sync")
	case eventSuccessor:
		c.queueSuccessor(payload)
		return
	default:
		return
	}
	select {
	case c.replaced <- struct{}{}:
	default: // the one that waits is looked at after this one, and calls for the same
	}
}

// FollowReplaced has what is registered with this agent compared with the catalog soon
// after that was replaced. A server sees it in its own state, too: that of a restore
// comes to every server, even if whoever carried it out died before it said so.
func (c *Cluster) FollowReplaced(ctx context.Context, r Registry) error {
	gone := c.stateReplaced()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-gone:
			// The next state is followed first: what replaces it from here on is seen.
			gone = c.stateReplaced()
		case <-c.replaced:
		}
		r.Replaced()
	}
}

// stateReplaced is closed once another state has taken the place of a server's. A client
// agent has none.
func (c *Cluster) stateReplaced() <-chan struct{} {
	if c.view == nil {
		return nil
	}
	return c.view().Gone()
}

package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/incident"
)

// Raft reads and changes the Raft configuration. Servers are identified by their node IDs.
type Raft interface {
	Servers() []RaftServer
	AddNonvoter(ctx context.Context, id string) error
	AddVoter(ctx context.Context, id string) error
	DemoteVoter(ctx context.Context, id string) error
	RemoveServer(ctx context.Context, id string) error
}

// RaftServer is a server in the Raft configuration.
type RaftServer struct {
	ID    string
	Voter bool
}

// watchServers keeps the Raft configuration consistent with the gossip members. It reconciles at
// the start, after each change of the members, and periodically. It is separate from
// reconcileMembers, so that an unresponsive server does not delay updates of the catalog.
func (d *Deps) watchServers(ctx context.Context) {
	if d.Raft == nil {
		return
	}
	rejected := map[string]string{} // the last logged reason for each rejected server, by ID
	d.onChange(ctx, "cannot reconcile the Raft configuration with the gossip members", func() (time.Duration, error) {
		err := d.reconcileServers(ctx, rejected)
		if len(rejected) > 0 {
			return addRetryInterval, err
		}
		return ReconcileInterval, err
	})
}

// reconcileServers adds each live server that belongs to this cluster to the Raft configuration, as
// a non-voter. It removes the servers that have left or are too old for the log. Failed servers are
// left to Autopilot.
func (d *Deps) reconcileServers(ctx context.Context, rejected map[string]string) error {
	inRaft := map[string]bool{}
	for _, s := range d.Raft.Servers() {
		inRaft[s.ID] = true
	}
	var errs []error
	living := map[string]bool{}
	members := d.Pool.Members()
	for _, m := range members {
		if m.IsServer() && m.Status == gossip.Alive {
			living[m.ID] = true
		}
	}
	for _, m := range members {
		switch {
		case !m.IsServer() || m.ID == d.Self().ID:
		case m.Status == gossip.Alive && !inRaft[m.ID]:
			if !d.mayAdd(ctx, &m, rejected) {
				continue
			}
			d.Logger.Info("adding a new server as a non-voter", "server", m.Name, "id", m.ID)
			errs = append(errs, d.withChangeLimit(ctx, func(ctx context.Context) error { return d.Raft.AddNonvoter(ctx, m.ID) }))
		case m.Status == gossip.Alive && d.Outdated != nil:
			if err := d.Outdated(m.ID); err != nil && d.keepsQuorum(members, m.ID) {
				d.Logger.Warn("removing a server that is too old for the Raft log", "server", m.Name, "id", m.ID, "reason", err, incident.NotAdded.Attr())
				errs = append(errs, d.withChangeLimit(ctx, func(ctx context.Context) error { return d.Raft.RemoveServer(ctx, m.ID) }))
			}
		case m.Status == gossip.Left && inRaft[m.ID] && !living[m.ID] && d.keepsQuorum(members, m.ID):
			d.Logger.Info("removing a server that left", "server", m.Name, "id", m.ID)
			errs = append(errs, d.withChangeLimit(ctx, func(ctx context.Context) error { return d.Raft.RemoveServer(ctx, m.ID) }))
		}
	}
	for id := range inRaft {
		if d.Pruned != nil && d.Pruned(id) {
			d.Logger.Info("removing a server that left", "id", id)
			errs = append(errs, d.withChangeLimit(ctx, func(ctx context.Context) error { return d.Raft.RemoveServer(ctx, id) }))
		}
	}
	for id := range rejected {
		if !living[id] || inRaft[id] {
			delete(rejected, id)
		}
	}
	return errors.Join(errs...)
}

// keepsQuorum reports whether the voters other than id have a quorum that has neither failed nor
// announced a stop. The server id must not be removed otherwise. Its removal could not commit, but
// Raft would still use the new configuration, so restarting that server would not restore the
// quorum.
func (d *Deps) keepsQuorum(members []gossip.Member, id string) bool {
	voters, failed := 0, 0
	for _, s := range d.Raft.Servers() {
		if !s.Voter || s.ID == id {
			continue
		}
		voters++
		runs := func(m gossip.Member) bool { return m.ID == s.ID && m.Status == gossip.Alive && !m.Stopping }
		isDown := func(m gossip.Member) bool { return m.ID == s.ID && (m.Status == gossip.Failed || m.Stopping) }
		if slices.ContainsFunc(members, isDown) && !slices.ContainsFunc(members, runs) {
			failed++
		}
	}
	return voters-failed > voters/2
}

// mayAdd reports whether a server that has joined the pool may be added to the Raft configuration.
// It logs the reason for a rejection once, and again whenever the reason changes.
func (d *Deps) mayAdd(ctx context.Context, m *gossip.Member, rejected map[string]string) bool {
	asking, cancel := context.WithTimeout(ctx, statsLimit)
	defer cancel()
	err := d.MayAdd(asking, m.ID)
	if err == nil || ctx.Err() != nil {
		delete(rejected, m.ID)
		return err == nil
	}
	if text := err.Error(); rejected[m.ID] != text {
		rejected[m.ID] = text
		d.Logger.Warn("not adding a new server to the Raft configuration", "server", m.Name, "id", m.ID, "reason", err, incident.NotAdded.Attr())
	}
	return false
}

// withChangeLimit runs one change of the Raft configuration, with the timeout changeLimit.
func (d *Deps) withChangeLimit(ctx context.Context, change func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, changeLimit)
	defer cancel()
	return change(ctx)
}

// ServerStats is the status that a server reports to Autopilot.
type ServerStats struct {
	// Commit is the server's commit index. LastIndex and LastTerm describe the last entry of its
	// log.
	Commit, LastIndex, LastTerm uint64
	// LastContact is the time since the server last heard from the leader. It is zero on the
	// leader.
	LastContact time.Duration
	// Fresh is a nonce if the server started without Raft state, because it is new or has lost its
	// data. Otherwise it is empty. Such a server votes in no election until the leader passes the
	// nonce to [Deps].Admit.
	Fresh string
	// Full is true if the server's disk has no free space for writes.
	Full bool
	// Applied is the index of the last entry that the server's state machine has applied. Earlier
	// releases report zero.
	Applied uint64 `json:",omitempty"`
	// Trouble explains why the server cannot replicate or serve the state. It is normally empty.
	Trouble string `json:",omitempty"`
	// Now is the server's wall clock in Unix milliseconds. Earlier releases report zero.
	Now int64 `json:",omitempty"`
}

// demoteFresh demotes the voters that have lost their Raft state. Autopilot promotes them again
// once they have caught up.
func (d *Deps) demoteFresh(ctx context.Context, servers []RaftServer, stats map[string]ServerStats) {
	for _, s := range servers {
		if got, ok := stats[s.ID]; !ok || got.Fresh == "" || !s.Voter {
			continue
		}
		d.Logger.Warn("a server rejoined without its Raft state: demoting it to non-voter until it has caught up", "id", s.ID)
		if err := d.withChangeLimit(ctx, func(ctx context.Context) error { return d.Raft.DemoteVoter(ctx, s.ID) }); err != nil {
			d.Logger.Warn("cannot demote a server without Raft state", "id", s.ID, "error", err)
		}
	}
}

// promote makes a server a voter. If the server started without Raft state, promote first allows it
// to vote.
func (d *Deps) promote(ctx context.Context, id string, stats ServerStats) error {
	return d.withChangeLimit(ctx, func(ctx context.Context) error {
		if stats.Fresh != "" {
			if err := d.Admit(ctx, id, stats.Fresh); err != nil {
				return fmt.Errorf("cannot admit server %s: %w", id, err)
			}
		}
		return d.Raft.AddVoter(ctx, id)
	})
}

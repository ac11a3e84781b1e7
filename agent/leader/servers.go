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

// Raft is what the leader changes in the configuration of servers. Servers are
// named by their node IDs.
type Raft interface {
	Servers() []RaftServer
	AddNonvoter(ctx context.Context, id string) error
	AddVoter(ctx context.Context, id string) error
	DemoteVoter(ctx context.Context, id string) error
	RemoveServer(ctx context.Context, id string) error
}

// RaftServer is a server of the configuration.
type RaftServer struct {
	ID    string
	Voter bool
}

// watchServers brings the configuration of Raft in line with the members at once,
// after each change of them, and now and then. It is a duty of its own, since a
// server that does not answer must not keep the catalog waiting.
func (d *Deps) watchServers(ctx context.Context) {
	if d.Raft == nil {
		return
	}
	rejected := map[string]string{} // why servers are kept out, by ID, as it was logged
	d.onChange(ctx, "cannot reconcile the Raft configuration with the gossip members", func() (time.Duration, error) {
		err := d.reconcileServers(ctx, rejected)
		if len(rejected) > 0 {
			return addRetryInterval, err
		}
		return ReconcileInterval, err
	})
}

// reconcileServers brings the configuration of Raft in line with the members: a
// server that is alive and may belong to this cluster is in it, as a non-voter at
// first, and one that left is not. What failed is autopilot's to judge.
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

// keepsQuorum reports whether a quorum of the voters other than id has neither failed nor stopped. Otherwise the removal
// of id cannot commit, but still takes effect, and restarting that server would not restore the quorum.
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

// mayAdd reports whether a server that joined may become a part of this cluster. Why
// it may not is logged once, and again when that changes.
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

// withChangeLimit gives one change of the configuration its time.
func (d *Deps) withChangeLimit(ctx context.Context, change func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, changeLimit)
	defer cancel()
	return change(ctx)
}

// ServerStats is what a server says of itself.
type ServerStats struct {
	// Commit, LastIndex and LastTerm are of its log.
	Commit, LastIndex, LastTerm uint64
	// LastContact is how long ago it heard from the leader; zero on the leader.
	LastContact time.Duration
	// Fresh is the sign of a memory that was lost, or never was: while it is not
	// empty the server votes in no election, and Admit takes it back.
	Fresh string
	// Full is whether its disk has no room for writes.
	Full bool
	// Applied is the last entry that its state machine has applied. Earlier releases report zero.
	Applied uint64 `json:",omitempty"`
	// Trouble says why it cannot replicate or serve the state, or is empty.
	Trouble string `json:",omitempty"`
	// Now is its wall clock in Unix milliseconds. Earlier releases report zero.
	Now int64 `json:",omitempty"`
}

// demoteFresh takes their vote from servers that lost their memory: they get it
// back once they have caught up.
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

// promote gives a server that has been healthy for long enough its vote.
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

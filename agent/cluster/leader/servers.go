package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/internal/incident"
)

// watchServers keeps the Raft configuration consistent with the gossip members. It reconciles at
// the start, after each change of the members, and periodically. It is separate from
// reconcileMembers, so that an unresponsive server does not delay updates of the catalog.
func (d *Deps) watchServers(ctx context.Context) {
	// These maps hold the reason that was last logged for each server that cannot be added
	// (rejected) or removed (waiting) yet, so that a reason is not logged twice.
	rejected, waiting := map[string]string{}, map[string]string{}
	d.onChange(ctx, "cannot reconcile the Raft configuration with the gossip members", func() (time.Duration, error) {
		err := errors.Join(d.addServers(ctx, rejected), d.removeServers(ctx, waiting))
		if len(rejected)+len(waiting) > 0 {
			return addRetryInterval, err
		}
		return ReconcileInterval, err
	})
}

// addServers adds each live server that belongs to this cluster to the Raft configuration, as a
// non-voter.
func (d *Deps) addServers(ctx context.Context, rejected map[string]string) error {
	inRaft := map[string]bool{d.Self.Load().ID: true}
	for _, s := range d.Raft.Peers() {
		inRaft[s.ID] = true
	}
	var errs []error
	candidates := map[string]bool{}
	for _, m := range d.Pool.Members() {
		if !m.IsServer() || m.Status != gossip.Alive || inRaft[m.ID] {
			continue
		}
		candidates[m.ID] = true
		if d.mayAdd(ctx, &m, rejected) {
			d.Logger.Info("adding a new server as a non-voter", "server", m.Name, "id", m.ID)
			errs = append(errs, d.withChangeLimit(ctx, func(ctx context.Context) error { return d.Raft.AddNonvoter(ctx, m.ID) }))
		}
	}
	maps.DeleteFunc(rejected, func(id, _ string) bool { return !candidates[id] })
	return errors.Join(errs...)
}

// removeServers removes the servers that have left, were pruned or are too old for the log. Failed
// servers are left to Autopilot. If a removal must wait, removeServers logs the reason once, and
// again whenever the reason changes.
func (d *Deps) removeServers(ctx context.Context, waiting map[string]string) error {
	logged := maps.Clone(waiting)
	clear(waiting)
	members := d.serverMembers()
	var errs []error
	for _, s := range d.Raft.Peers() {
		m := members[s.ID]
		var outdated error
		if m.Status == gossip.Alive {
			outdated = d.Versions.Outdated(s.ID)
		}
		if s.ID == d.Self.Load().ID || (outdated == nil && !d.hasLeft(s.ID, m.Status)) {
			continue
		}
		if err := d.Removals.Check(ctx, s.ID); err != nil {
			waiting[s.ID] = err.Error()
			if waiting[s.ID] != logged[s.ID] {
				d.Logger.Warn("the removal of a server waits until the other voters have a quorum", "id", s.ID, "reason", err)
			}
			continue
		}
		if outdated != nil {
			d.Logger.Warn("removing a server that is too old for the Raft log", "server", m.Name, "id", s.ID, "reason", outdated, incident.NotAdded.Attr())
		} else {
			d.Logger.Info("removing a server that left", "server", m.Name, "id", s.ID)
		}
		errs = append(errs, d.withChangeLimit(ctx, func(ctx context.Context) error { return d.Removals.Remove(ctx, s.ID) }))
	}
	return errors.Join(errs...)
}

// serverMembers returns the gossip member of each server, by node ID. If several members have the
// same ID, for example after a rename, it prefers a live member, and then a member that has left.
func (d *Deps) serverMembers() map[string]gossip.Member {
	members := map[string]gossip.Member{}
	for _, m := range d.Pool.Members() {
		other, ok := members[m.ID]
		preferred := m.Status == gossip.Alive || (m.Status == gossip.Left && other.Status != gossip.Alive)
		if m.IsServer() && (!ok || preferred) {
			members[m.ID] = m
		}
	}
	return members
}

// hasLeft reports whether the server with the given ID and gossip status has left or was pruned.
func (d *Deps) hasLeft(id string, status gossip.Status) bool {
	return status == gossip.Left || d.Pool.Pruned(id)
}

// mayAdd reports whether a server that has joined the pool may be added to the Raft configuration.
// It logs the reason for a rejection once, and again whenever the reason changes.
func (d *Deps) mayAdd(ctx context.Context, m *gossip.Member, rejected map[string]string) bool {
	asking, cancel := context.WithTimeout(ctx, statsLimit)
	defer cancel()
	err := cmp.Or(d.LoneRule.Err(), d.Versions.MayJoin(m.ID))
	if err == nil {
		err = d.Inspector.MayAdd(asking, m.ID)
	}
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
	// Uninitialized is a nonce if the server started without Raft state, because it is new or has lost its
	// data. Otherwise it is empty. Such a server votes in no election until the leader passes the
	// nonce to [Inspector].Admit.
	Uninitialized string `json:"Fresh"`
	// Full is true if the server's disk has no free space for writes.
	Full bool
	// Applied is the index of the last entry that the server's state machine has applied.
	Applied uint64 `json:",omitempty"`
	// Trouble explains why the server cannot replicate or serve the state. It is normally empty.
	Trouble string `json:",omitempty"`
	// Now is the server's wall clock in Unix milliseconds.
	Now int64 `json:",omitempty"`
	// CutOff is true if the server's calls to the leader have been failing for some seconds, or if
	// its gossip lists the leader as failed.
	CutOff bool `json:",omitempty"`
}

// demoteFresh demotes the voters that have lost their Raft state. Autopilot promotes them again
// once they have caught up.
func (d *Deps) demoteFresh(ctx context.Context, servers []consensus.Peer, stats map[string]ServerStats) {
	for _, s := range servers {
		if got, ok := stats[s.ID]; !ok || got.Uninitialized == "" || !s.Voter {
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
		if stats.Uninitialized != "" {
			if err := d.Inspector.Admit(ctx, id, stats.Uninitialized); err != nil {
				return fmt.Errorf("cannot admit server %s: %w", id, err)
			}
		}
		return d.Raft.AddVoter(ctx, id)
	})
}

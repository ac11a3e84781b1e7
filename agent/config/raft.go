package config

import "cmp"

func (r *resolver) raft() {
	c := r.out
	c.RaftMultiplier = cmp.Or(r.number("performance.raft_multiplier"), defaultMultiplier)
	c.RaftSnapshotThreshold = r.number("raft_snapshot_threshold")
	c.RaftSnapshotInterval = r.duration("raft_snapshot_interval")
	c.RaftTrailingLogs = r.number("raft_trailing_logs")
	c.RaftPreVoteDisabled = r.boolean("raft_prevote_disabled")
	c.Autopilot = Autopilot{
		CleanupDeadServers:      r.boolean("autopilot.cleanup_dead_servers"),
		LastContactThreshold:    r.positive("autopilot.last_contact_threshold"),
		MaxTrailingLogs:         r.number("autopilot.max_trailing_logs"),
		MinQuorum:               r.number("autopilot.min_quorum"),
		ServerStabilizationTime: r.duration("autopilot.server_stabilization_time"),
	}
	if c.RaftSnapshotInterval < MinSnapshotInterval {
		r.fail("raft_snapshot_interval", " must be at least %v, but is %v", MinSnapshotInterval, c.RaftSnapshotInterval)
	}
}

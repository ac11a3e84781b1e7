package consensus

import (
	"fmt"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
)

// Stats holds a node's Raft statistics at one moment.
type Stats struct {
	// State is "Follower", "Candidate", "Leader" or "Shutdown".
	State string
	// Term is the latest term that this server knows.
	Term uint64
	// LastLogIndex and LastLogTerm identify the last entry, which may be in the log or in a
	// snapshot.
	LastLogIndex uint64
	LastLogTerm  uint64
	// CommitIndex is the highest index that this server knows to be committed.
	CommitIndex uint64
	// AppliedIndex is the last index that Raft has queued for the state machine. FSMPending is the
	// number of batches that are still in that queue.
	AppliedIndex uint64
	FSMPending   uint64
	// LastSnapshotIndex and LastSnapshotTerm identify the last entry of the newest snapshot.
	LastSnapshotIndex uint64
	LastSnapshotTerm  uint64
	// Peers lists the servers of the latest Raft configuration, and PeersIndex is the index of that
	// configuration's entry.
	Peers      []Peer
	PeersIndex uint64
	// LastContact is the time since the last contact with a leader; see [Node.LastContact].
	LastContact time.Duration
	// Uninitialized reports that this server started without Raft state and may not vote yet; see
	// [Node.Uninitialized].
	Uninitialized bool
	// These fields hold the versions of the Raft library's protocol and snapshot format.
	ProtocolVersion, ProtocolVersionMin, ProtocolVersionMax uint64
	SnapshotVersionMin, SnapshotVersionMax                  uint64
	// LeaseLeft is how long the leader's lease remains valid without further acknowledgments. It is
	// zero on other servers.
	LeaseLeft time.Duration
}

// Term returns the latest term that this server knows. It is much cheaper than [Node.Stats].
func (n *Node) Term() uint64 { return n.raft.CurrentTerm() }

// Stats returns the node's current statistics.
func (n *Node) Stats() Stats {
	raw := n.raft.Stats()
	number := func(key string) uint64 {
		v, _ := strconv.ParseUint(raw[key], 10, 64)
		return v
	}
	_, fresh := n.Uninitialized()
	return Stats{
		State: raw["state"], Term: number("term"),
		LastLogIndex: max(number("last_log_index"), number("last_snapshot_index")), LastLogTerm: max(number("last_log_term"), number("last_snapshot_term")),
		CommitIndex: number("commit_index"), AppliedIndex: number("applied_index"), FSMPending: number("fsm_pending"),
		LastSnapshotIndex: number("last_snapshot_index"), LastSnapshotTerm: number("last_snapshot_term"),
		Peers: n.Peers(), PeersIndex: n.PeersIndex(), LastContact: n.LastContact(), Uninitialized: fresh,
		ProtocolVersion: number("protocol_version"), ProtocolVersionMin: number("protocol_version_min"), ProtocolVersionMax: number("protocol_version_max"),
		SnapshotVersionMin: number("snapshot_version_min"), SnapshotVersionMax: number("snapshot_version_max"),
		LeaseLeft: n.leaseLeft(),
	}
}

// OpenedIndex returns the last index of the log or snapshot that the node found when it was opened.
func (n *Node) OpenedIndex() uint64 {
	found := n.stores.disk.Found
	return max(found.LastIndex, found.Snapshot.Index)
}

// Map returns the statistics as strings, under the keys that the Raft library uses for them.
func (s Stats) Map() map[string]string {
	number := func(v uint64) string { return strconv.FormatUint(v, 10) }
	voters, self := 0, false
	var servers []raft.Server
	for _, p := range s.Peers {
		suffrage := raft.Nonvoter
		if p.Voter {
			suffrage = raft.Voter
			voters++
			self = self || p.Self
		}
		servers = append(servers, raft.Server{Suffrage: suffrage, ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.ID)})
	}
	others := 0
	if self {
		others = voters - 1
	}
	contact := s.LastContact.String()
	switch {
	case s.State == raft.Leader.String():
		contact = "0"
	case s.Term == 0:
		contact = "never"
	}
	return map[string]string{
		"state": s.State, "term": number(s.Term),
		"last_log_index": number(s.LastLogIndex), "last_log_term": number(s.LastLogTerm),
		"commit_index": number(s.CommitIndex), "applied_index": number(s.AppliedIndex), "fsm_pending": number(s.FSMPending),
		"last_snapshot_index": number(s.LastSnapshotIndex), "last_snapshot_term": number(s.LastSnapshotTerm),
		"latest_configuration": fmt.Sprintf("%+v", servers), "latest_configuration_index": number(s.PeersIndex),
		"num_peers": strconv.Itoa(others), "last_contact": contact,
		"protocol_version": number(s.ProtocolVersion), "protocol_version_min": number(s.ProtocolVersionMin), "protocol_version_max": number(s.ProtocolVersionMax),
		"snapshot_version_min": number(s.SnapshotVersionMin), "snapshot_version_max": number(s.SnapshotVersionMax),
	}
}

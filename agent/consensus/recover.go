package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// Inspection summarizes the Raft data of a stopped server.
type Inspection struct {
	// Term is the server's current term. VotedFor is the server for which it voted in VotedTerm, if
	// it has voted.
	Term, VotedTerm uint64
	VotedFor        string
	// FirstIndex is the index of the first log entry. LastIndex and LastTerm identify the last
	// entry, which may be in the log or in a snapshot.
	FirstIndex, LastIndex, LastTerm uint64
	// SnapshotIndex and SnapshotTerm identify the last entry of the newest snapshot.
	SnapshotIndex, SnapshotTerm uint64
	// Peers lists the servers of the latest Raft configuration, and PeersIndex is the index of that
	// configuration's entry.
	Peers      []Peer
	PeersIndex uint64
	// Uninitialized reports that the server started without Raft state and may not vote yet; see
	// [Node.Uninitialized].
	Uninitialized bool
}

// Inspect reads a Raft directory without changing it. It returns ErrLocked if the server
// is running.
func Inspect(dir string) (in Inspection, err error) {
	found, err := storage.Inspect(dir)
	if err != nil {
		return in, err
	}
	_, err = os.Stat(filepath.Join(dir, freshFile))
	return Inspection{
		Term: found.Term, VotedTerm: found.VotedTerm, VotedFor: found.VotedFor,
		FirstIndex: found.FirstIndex, LastIndex: found.LastIndex, LastTerm: found.LastTerm,
		SnapshotIndex: found.Snapshot.Index, SnapshotTerm: found.Snapshot.Term,
		Peers: peersOf(found.Configuration), PeersIndex: found.ConfigurationIndex, Uninitialized: err == nil,
	}, nil
}

func peersOf(c raft.Configuration) []Peer {
	var peers []Peer
	for _, server := range c.Servers {
		peers = append(peers, Peer{ID: string(server.ID), Voter: server.Suffrage == raft.Voter})
	}
	return peers
}

// configurationOf converts peers to a Raft configuration, in which each server's address is its ID.
func configurationOf(peers []Peer) raft.Configuration {
	var c raft.Configuration
	for _, peer := range peers {
		suffrage := raft.Nonvoter
		if peer.Voter {
			suffrage = raft.Voter
		}
		c.Servers = append(c.Servers, raft.Server{Suffrage: suffrage, ID: raft.ServerID(peer.ID), Address: raft.ServerAddress(peer.ID)})
	}
	return c
}

// Recoverable is a state machine that must be told about a recovery, because a recovery may lose
// committed entries.
type Recoverable interface {
	raft.BatchingFSM
	// ForkAt is called instead of Snapshot when a peers file is applied. now is the time of the
	// recovery.
	ForkAt(now time.Time) raft.FSMSnapshot
}

// recovering wraps the state machine while a peers file is applied, so that Raft's call of Snapshot
// takes a recovery snapshot.
type recovering struct {
	Recoverable
	began time.Time
}

func (r recovering) Snapshot() (raft.FSMSnapshot, error) { return r.ForkAt(r.began), nil }

// recover replaces the Raft configuration with peers, after the cluster has permanently lost its
// quorum. Every entry in the log then counts as committed. It replays the log into cfg.FSM, and
// stores the result as a snapshot.
func (s *stores) recover(cfg Config, config *raft.Config, peers []Peer) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = s.disk.LogError(fmt.Errorf("recovery failed: %v", cause))
		}
	}()
	if s.disk.Found.LastIndex == 0 {
		return fmt.Errorf("cannot recover in %s: this server has no Raft data to recover from; join it to the other servers instead", cfg.Dir)
	}
	// Raft needs a transport only to encode addresses for an obsolete snapshot field, so an
	// in-memory transport is enough.
	_, transport := raft.NewInmemTransport(raft.ServerAddress(cfg.ID))
	defer transport.Close()
	var machine raft.BatchingFSM = cfg.FSM
	if r, ok := machine.(Recoverable); ok {
		machine = recovering{r, slices.MaxFunc([]time.Time{cfg.Clock.Now(), cfg.LastLeader}, time.Time.Compare)}
	}
	if err := raft.RecoverCluster(config, machine, s.log, s.votes, s.disk.Snapshots, transport, configurationOf(peers)); err != nil {
		return fmt.Errorf("cannot recover in %s: %w", cfg.Dir, err)
	}
	s.disk.Found.ReplayIndex = 0
	s.entries.truncated.Store(false) // the log was removed, and the snapshot has its last entry
	return s.fresh.clear()           // the operator's peers file has made this server a voter
}

// applyPeersFile performs the recovery that a [PeersFile] requests, if that file exists, and then
// removes the file.
func (s *stores) applyPeersFile(cfg Config, config *raft.Config) error {
	if cfg.Dir == "" {
		return nil
	}
	if err := explainPeers(cfg.Dir); err != nil {
		cfg.Logger.Warn("cannot write the recovery instructions", "error", err)
	}
	path := filepath.Join(cfg.Dir, PeersFile)
	if _, err := os.Lstat(path); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	peers, err := ReadPeersFile(path)
	if err != nil {
		return fmt.Errorf("%w; correct or remove the file", err)
	}
	if !isAmong(peers, cfg.ID) {
		return fmt.Errorf("the peers file %s does not name this server, whose ID is %s, and would remove it from the cluster. "+
			"Nothing was changed: correct the file, or remove it", path, cfg.ID)
	}
	if len(peers) > 1 { // the logs of several servers may differ
		return fmt.Errorf("the peers file %s lists %d servers, but only one can begin a recovery. "+
			"Nothing was changed: list only the server with the newest log", path, len(peers))
	}
	cfg.Logger.Warn("replacing the Raft configuration with the servers in the peers file", "path", path, "servers", len(peers))
	if err := s.recover(cfg, config, peers); err != nil {
		return fmt.Errorf("the peers file %s cannot be applied: %w", path, err)
	}
	if err := os.Remove(path); err != nil {
		return fmt.Errorf("cannot remove the peers file after it was applied: %w", err)
	}
	return atomicfile.SyncFolder(cfg.Dir)
}

func isAmong(peers []Peer, id string) bool {
	return slices.ContainsFunc(peers, func(peer Peer) bool { return peer.ID == id })
}

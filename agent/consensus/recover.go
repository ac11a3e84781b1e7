package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
	"github.com/muster-sd/muster/agent/files"
)

// Inspection is what a stopped server has stored.
type Inspection struct {
	// Term is the latest term that it knows, and VotedFor whom it voted for in
	// VotedTerm, if it did.
	Term, VotedTerm uint64
	VotedFor        string
	// FirstIndex is its first entry, and LastIndex and LastTerm are those of the
	// last one, stored as an entry or in a snapshot.
	FirstIndex, LastIndex, LastTerm uint64
	// SnapshotIndex and SnapshotTerm are those of the newest snapshot.
	SnapshotIndex, SnapshotTerm uint64
	// Peers are the servers of its latest configuration, and PeersIndex is the
	// index of its entry.
	Peers      []Peer
	PeersIndex uint64
	// Fresh says that it votes in no election yet.
	Fresh bool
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
		Peers: peersOf(found.Configuration), PeersIndex: found.ConfigurationIndex, Fresh: err == nil,
	}, nil
}

func peersOf(c raft.Configuration) []Peer {
	var peers []Peer
	for _, server := range c.Servers {
		peers = append(peers, Peer{ID: string(server.ID), Voter: server.Suffrage == raft.Voter})
	}
	return peers
}

// configurationOf is the configuration of servers, whose IDs are their addresses.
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

// Recoverable is a state machine that needs to know that committed entries may have been lost.
type Recoverable interface {
	raft.BatchingFSM
	// RecoverySnapshot replaces Snapshot when a peers file is applied.
	RecoverySnapshot() (raft.FSMSnapshot, error)
}

// forkable is a [Recoverable] that takes the time of the recovery from the node's clock.
type forkable interface {
	ForkAt(now time.Time) raft.FSMSnapshot
}

// recovering is the state machine while a peers file is applied.
type recovering struct {
	Recoverable
	began time.Time
}

func (r recovering) Snapshot() (raft.FSMSnapshot, error) {
	if machine, ok := r.Recoverable.(forkable); ok {
		return machine.ForkAt(r.began), nil
	}
	return r.RecoverySnapshot()
}

// recover replaces the configuration by the servers given, when a quorum is lost for
// good. All that is in the log counts as committed from then on. The state machine of cfg
// is used for it.
func (s *stores) recover(cfg Config, config *raft.Config, peers []Peer) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = s.disk.LogError(fmt.Errorf("recovery failed: %v", cause))
		}
	}()
	if s.disk.Found.LastIndex == 0 {
		return fmt.Errorf("cannot recover in %s: this server has no Raft data to recover from; join it to the other servers instead", cfg.Dir)
	}
	// Raft asks the transport for addresses in a format that is no longer in
	// use.
	_, transport := raft.NewInmemTransport(raft.ServerAddress(cfg.ID))
	defer transport.Close()
	machine := cfg.FSM
	if r, ok := machine.(Recoverable); ok {
		machine = recovering{r, cfg.Now()}
	}
	if err := raft.RecoverCluster(config, machine, s.log, s.votes, s.disk.Snapshots, transport, configurationOf(peers)); err != nil {
		return fmt.Errorf("cannot recover in %s: %w", cfg.Dir, err)
	}
	s.disk.Found.ReplayIndex = 0
	s.entries.truncated.Store(false) // the log is empty, and its end in the snapshot
	return s.fresh.clear()           // whoever recovers by hand has said who votes
}

// applyPeersFile does what a peers file says, if there is one, and removes it.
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
	if len(peers) > 1 { // their logs may differ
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
	return files.SyncFolder(cfg.Dir)
}

func isAmong(peers []Peer, id string) bool {
	for _, peer := range peers {
		if peer.ID == id {
			return true
		}
	}
	return false
}

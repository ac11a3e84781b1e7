package consensus

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
	"github.com/muster-sd/muster/internal/sys/vfs"
)

// stores wraps a node's storage with fault detection and the entry cache.
type stores struct {
	disk  *storage.Store
	fresh *freshness
	watch *diskWatch

	log     raft.LogStore // the store in the field entries, with the cache in front of it
	entries *watchedLog
	votes   *watchedStable
}

// openStores opens the stores in cfg.Dir, or in memory if it is empty.
func openStores(cfg Config, logger hclog.Logger) (*stores, error) {
	fs := vfs.OrOS(cfg.Faults.Disk)
	disk, err := storage.Open(storage.Options{
		Dir: cfg.Dir, Server: cfg.Name, Reserve: cfg.Reserve, Logger: logger, FS: fs,
		Machine: cfg.FSM, DataDir: cfg.DataDir,
		// Write the marker file, which keeps a new server from voting, before raft.db is created.
		// Otherwise a crash in between could leave a server that has no Raft state but may vote.
		Initialize:   func() error { return markFresh(fs, cfg.Dir) },
		BeforeChange: cfg.faults.files, DiskSpace: cfg.diskSpace,
	})
	if err != nil {
		return nil, err
	}
	s := &stores{disk: disk, watch: newDiskWatch(cmp.Or(cfg.Dir, "memory"))}
	log, stable := cfg.withFaults(disk.Log, disk.Stable)
	s.votes = newWatchedStable(stable, s.watch, logger)
	s.entries = &watchedLog{store: log, snapshots: disk.Snapshots, watch: s.watch, logger: logger, ending: s.votes.ending, gaveUp: s.votes.giveUpNow}
	s.log = s.entries
	if cfg.Dir != "" {
		s.log = storage.NewCache(s.entries, cfg.MemoryBytes)
	}
	s.entries.configurations.add(disk.Found.Snapshot.ConfigurationIndex)
	for _, index := range disk.Found.ConfigurationEntries {
		s.entries.configurations.add(index)
	}
	disk.Snapshots.OnComplete = s.entries.configurations.add
	s.fresh, err = readFreshness(fs, cfg.Dir)
	if err == nil {
		err = s.finishBootstrap()
	}
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// close closes the stores. Raft must have stopped.
func (s *stores) close() error {
	s.watch.close()
	return s.disk.Close()
}

// dropUnverified removes the log entries up to a newly installed snapshot, unless the log contains
// the snapshot's last entry. Without that match, the entries may be uncommitted entries of a
// deposed leader, which must never reach another server. It retries until it succeeds, because no
// new entry may be appended after such entries. Conflicting entries after the snapshot are
// overwritten by the leader, or removed at the next start.
func (s *stores) dropUnverified() {
	if _, _, found, err := s.disk.Unverified(); err == nil && !found {
		return
	}
	s.entries.retry(storeCall{verb: "removing the entries before a snapshot"}, func() error {
		first, last, found, err := s.disk.Unverified()
		if err != nil || !found {
			return err
		}
		return s.log.DeleteRange(first, last)
	})
}

// finishBootstrap completes a bootstrap that a crash interrupted just after the first log entry was
// stored, by removing the marker file that keeps the server from voting. Such a server has term 1
// and one entry. A server that received the same entry from a leader has a higher term, and keeps
// its marker file.
func (s *stores) finishBootstrap() error {
	if found := s.disk.Found; found.Term != 1 || found.LastIndex != 1 {
		return nil
	}
	if err := s.fresh.clear(); err != nil {
		return fmt.Errorf("cannot finish the bootstrap: %w", err)
	}
	return nil
}

// Full returns ErrFull if this server's disk cannot accept more commands, and nil otherwise.
func (n *Node) Full() error { return n.stores.disk.Admit(0, n.gate.bytesInFlight()) }

// Space returns the free and total bytes of the file system that holds the Raft data. It
// returns false for an in-memory node or if they cannot be determined.
func (n *Node) Space() (free, size int64, ok bool) {
	space, ok := n.stores.disk.Space()
	return space.Free, space.Total, ok
}

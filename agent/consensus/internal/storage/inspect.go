package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// Summary describes the content of a Raft directory.
type Summary struct {
	// Term is the current term. VotedFor received this server's vote in VotedTerm.
	Term, VotedTerm uint64
	VotedFor        string
	// FirstIndex is the index of the first log entry. LastIndex and LastTerm identify the last
	// entry in the log or the snapshot. They ignore the log if Superseded is true.
	FirstIndex, LastIndex, LastTerm uint64
	// Snapshot is the newest snapshot, or the zero value.
	Snapshot raft.SnapshotMeta
	// ReplayIndex is the last log entry after the snapshot, or zero if there is none.
	ReplayIndex uint64
	// Superseded reports that the entries after the snapshot have an older term than the
	// snapshot. They come from a deposed leader and were never committed. [Open] removes
	// them, so only [Inspect] reports this.
	Superseded bool
	// Configuration is the latest Raft configuration, and ConfigurationIndex its entry.
	Configuration      raft.Configuration
	ConfigurationIndex uint64
	// ConfigurationEntries holds the indexes of all configurations after the snapshot.
	ConfigurationEntries []uint64
}

// Inspect validates and summarizes a Raft directory without changing it. It returns
// ErrLocked if the server is running.
func Inspect(dir string) (sum Summary, err error) {
	path := filepath.Join(dir, stableFile)
	if _, err := os.Stat(path); err != nil {
		return sum, fmt.Errorf("cannot open the Raft log: %w", err)
	}
	legacy, err := checkStable(path, dir)
	if err != nil {
		return sum, err
	}
	stable, err := openBolt(path, dir, true)
	if err != nil {
		return sum, err
	}
	defer func() { err = errors.Join(err, stable.Close()) }()
	s := &Store{dir: dir, Stable: stable}
	var scanned *scan
	migrated, err := isMigrated(stable)
	switch {
	case err != nil:
		return sum, s.stableError(err)
	case migrated:
		scanned, _, err = Options{Dir: dir}.walDir().scan(dir, nil)
	default:
		scanned, err = legacy.scan(nil)
	}
	if err != nil {
		return sum, err
	}
	return s.summarize(scanned)
}

// summarize combines a log scan with the stable store and the newest snapshot.
func (s *Store) summarize(log *scan) (sum Summary, err error) {
	sum.Term, err = s.Stable.GetUint64(keyCurrentTerm)
	if err != nil && !isNotFound(err) {
		return sum, s.stableError(err)
	}
	sum.VotedTerm, err = s.Stable.GetUint64(keyLastVoteTerm)
	if err != nil && !isNotFound(err) {
		return sum, s.stableError(err)
	}
	if voted, err := s.Stable.Get(keyLastVoteCand); err == nil {
		sum.VotedFor = string(voted)
	}
	newest, meta, err := newestMeta(s.dir)
	if err != nil {
		return sum, err
	}
	if err := s.checkHistory(sum.Term, log, newest); err != nil {
		return sum, err
	}
	if meta != nil {
		sum.Snapshot, sum.LastIndex, sum.LastTerm = *meta, meta.Index, meta.Term
		sum.Configuration, sum.ConfigurationIndex = meta.Configuration, meta.ConfigurationIndex
	}
	sum.FirstIndex, sum.ConfigurationEntries = log.first, log.configurations
	if log.last <= newest.index {
		return sum, nil
	}
	sum.ReplayIndex, sum.Superseded = log.last, log.fromTerm < newest.term
	if sum.Superseded {
		return sum, nil
	}
	sum.LastIndex, sum.LastTerm = log.last, log.lastTerm
	if n := len(log.configurations); n > 0 {
		sum.ConfigurationIndex = log.configurations[n-1]
		err := withoutPanic(func() error { sum.Configuration = raft.DecodeConfiguration(log.configuration); return nil })
		if err != nil {
			return sum, s.LogError(fmt.Errorf("entry %d cannot be read: %w", sum.ConfigurationIndex, err))
		}
	}
	return sum, nil
}

// checkHistory verifies that the log continues the snapshot without a gap, and that the
// stored term is not older than either.
func (s *Store) checkHistory(term uint64, log *scan, newest snapshotName) error {
	needed := max(newest.term, log.lastTerm)
	switch {
	case term < needed:
		return s.stableError(fmt.Errorf("the file records term %d, but the log or snapshot has term %d", term, needed))
	case log.first <= newest.index+1:
		return nil
	case newest.index == 0:
		return s.LogError(fmt.Errorf("the log begins at entry %d, and there is no snapshot of the earlier entries", log.first))
	}
	return s.LogError(fmt.Errorf("the log begins at entry %d, and the newest snapshot, %s, ends at %d", log.first, newest.text, newest.index))
}

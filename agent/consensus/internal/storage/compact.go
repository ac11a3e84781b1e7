package storage

import "errors"

// retention says when to take a snapshot and how much log to keep, in bytes. [Store.retentionFor]
// gives the reasons.
type retention struct {
	threshold int64 // log bytes after the snapshot that trigger the next one
	trailing  int64 // log bytes kept before the snapshot
	lowSpace  bool
}

// retentionFor returns the retention policy for the current free space. snapshot is the size of the
// newest snapshot, and growth is the size of the applied entries after it.
//
// With enough free space, a snapshot is due when the log has grown by logBytes or by the size of
// the last snapshot, whichever is larger. Snapshots then write at most about two bytes for each
// byte of log. The same amount of log is kept behind the snapshot. A follower takes long to install
// a large snapshot, and then needs the entries that were written meanwhile. A longer log would cost
// more to send than the snapshot itself.
//
// When free space is low, the snapshot is taken early, while it still fits. The older of the two
// stored snapshots is removed to make room, which is safe because it is never restored
// automatically.
func (s *Store) retentionFor(snapshot, growth int64) retention {
	if s.dir == "" {
		return retention{threshold: max(memoryLogBytes, snapshot), trailing: minTrailingBytes}
	}
	limit := int64(logBytes)
	if space, ok := s.Space(); ok && space.Total > 0 {
		// The next snapshot can be as large as the last one plus the growth, and the log
		// keeps growing while it is written.
		switch usable := space.Free - s.guard.reserveOf(space); {
		case usable < segmentBytes:
			return retention{threshold: segmentBytes, trailing: minTrailingBytes, lowSpace: true}
		case usable < 2*(snapshot+growth):
			return retention{threshold: max(segmentBytes, snapshot/maxAmplification), trailing: minTrailingBytes, lowSpace: true}
		}
		limit = min(limit, space.Total/logDiskShare)
	}
	limit = max(limit, snapshot, minTrailingBytes)
	return retention{threshold: limit, trailing: limit}
}

// Compact enforces the byte limits of the log. It removes data that the newest snapshot makes
// redundant, and calls takeSnapshot if a new one is due. applied is the last index that the state
// machine has applied. If a snapshot does not fit even after all redundant data is removed, the
// caller retries until an operator adds space.
func (s *Store) Compact(applied uint64, takeSnapshot func() error) error {
	due, err := s.reclaim(applied)
	if !due {
		return err
	}
	if failure := takeSnapshot(); failure != nil {
		return errors.Join(err, failure)
	}
	_, err = s.reclaim(applied)
	return err
}

// reclaim removes redundant data and reports whether a snapshot is due.
func (s *Store) reclaim(applied uint64) (due bool, err error) {
	newest, size := s.Snapshots.Newest()
	index := newest.Index
	growth := s.Log.bytesBetween(index, applied)
	policy := s.retentionFor(size, growth)
	if policy.lowSpace {
		// Remove older snapshots before trimming the log, because trimming needs free space to
		// write a new manifest.
		err = removeOlderSnapshots(s.dir, s.logger)
	}
	// Do not trim beyond the applied index. A snapshot from the leader is stored before it is
	// applied, and if applying it fails, Raft still needs the entries.
	err = errors.Join(err, s.Log.trim(min(index, applied), policy.trailing))
	return growth >= policy.threshold, err
}

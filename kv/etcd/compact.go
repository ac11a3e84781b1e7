package etcd

// Compact is the command that makes the revisions before Revision unreadable. It returns a
// [Result]. [Trim] frees their memory later.
type Compact struct {
	Revision int64 `codec:"Revision"`
}

// Trim is the command with which the leader frees the memory of compacted versions. One command
// removes a bounded number of rows, so the leader repeats it until [Meta.Trimmed] reaches Floor,
// the revision of the compaction.
type Trim struct {
	Floor int64 `codec:"Floor"`
}

// Compact makes the revisions before c.Revision unreadable. It removes no rows.
func (x *Txn) Compact(c *Compact) (*Result, error) {
	switch {
	case c.Revision <= x.next.Floor:
		return nil, ErrCompacted
	case c.Revision > x.next.Revision:
		return nil, ErrFutureRevision
	}
	x.next.Floor, x.next.CompactIndex = c.Revision, x.index
	x.save()
	return &Result{Revision: x.next.Revision}, nil
}

// Trim removes a bounded number of compacted rows. It walks the history from the revision at which
// the previous pass ended. For each version, it removes the older version that was replaced. It
// also removes the tombstones below the compaction revision.
//
// A pass can take several commands. If a pass is in progress, Trim continues that pass and ignores
// c.Floor.
func (x *Txn) Trim(c *Trim) {
	m := &x.next
	if m.Trimming == m.Trimmed {
		floor := min(c.Floor, m.Floor)
		if floor <= m.Trimmed {
			return
		}
		m.Trimming = floor
	}
	defer x.save()
	visited := 0
	for key, v := range x.base.history.From(max(m.Cursor, historyKey(m.Trimmed, 0))) {
		if v.ModRevision > m.Trimming {
			break
		}
		if visited++; visited > maxTrimRows/2 {
			m.Cursor = key
			return
		}
		if old := x.keys().predecessor(v); old != nil && old.ModRevision < m.Trimming {
			x.remove(old)
		}
		if v.Deleted() && v.ModRevision < m.Trimming {
			x.remove(v)
		}
	}
	m.Trimmed, m.Cursor = m.Trimming, ""
}

// RevisionAt returns the last revision that was written no later than at, a time in Unix
// milliseconds. It never returns less than the revision of the last compaction.
func (t *Table) RevisionAt(at int64) int64 {
	m := t.Meta(nil)
	low, high := m.Floor, m.Revision
	for low < high {
		middle := high - (high-low)/2
		if v := first(t.history, historyKey(middle, 0)); v != nil && v.At <= at {
			low = middle
		} else {
			high = middle - 1
		}
	}
	return low
}

package mvcc

import "reflect"

// Change describes a row that a transaction created, replaced or removed. The rows are shared with
// every version of the map that contains them, and must not be modified.
type Change struct {
	// Key is the row's key in its map.
	Key string
	// Before is the row before the change, or nil if the row was created.
	Before any
	// After is the row after the change, or nil if the row was deleted.
	After any
}

// Journal records the changes that one transaction makes to persisted rows, across all of its
// tables. It also computes how those changes alter the state hash (see [Hash]).
type Journal struct {
	// Encode appends the canonical encoding of row to dst. The first byte of the encoding
	// identifies the type of the row.
	Encode func(dst []byte, row any) []byte
	// Meter tracks the memory that the changed rows use.
	Meter Meter

	buf     []byte
	changes []Change
	sum     Hash
	bytes   int
	copied  int

	addedRows  int
	addedBytes int64
}

// Meter tracks how much memory the rows of a map use.
type Meter interface {
	// Measure estimates the size of a new row in bytes. The map stores the estimate with the row.
	Measure(row any) uint32
	// Changed is called for each change, with the sizes that Measure returned for the old and the
	// new row. The size of a missing row is zero.
	Changed(c Change, before, after uint32)
}

// stamp computes the hash and the sizes that a map stores with a new row.
func (j *Journal) stamp(row any) stamp {
	j.buf = j.Encode(j.buf[:0], row)
	return stamp{sum: HashRow(j.buf), size: uint32(len(j.buf)), memory: j.Meter.Measure(row)}
}

// add records a change. old and now hold the hash and the sizes of the row before and after the
// change.
func (j *Journal) add(c Change, old, now stamp) {
	j.sum = j.sum.Add(now.sum).Sub(old.sum)
	j.bytes += int(now.size) + int(old.size)
	j.changes = append(j.changes, c)
	j.addedBytes += int64(now.size) - int64(old.size)
	if c.Before == nil {
		j.addedRows++
	} else if c.After == nil {
		j.addedRows--
	}
	j.Meter.Changed(c, old.memory, now.memory)
}

// Growth returns by how much the transaction changes the number of rows and their encoded size.
func (j *Journal) Growth() (rows int, bytes int64) { return j.addedRows, j.addedBytes }

// Forget discards the recorded changes. [Journal.Delta] still includes their effect on the state
// hash.
func (j *Journal) Forget() {
	clear(j.changes)
	j.changes, j.bytes, j.copied = j.changes[:0], 0, 0
}

// Delta returns the amount that the transaction adds to the state hash.
func (j *Journal) Delta() Hash { return j.sum }

// Bytes returns the total encoded size of the old and new rows of all changes. The history uses it
// to estimate the cost of retaining the changes.
func (j *Journal) Bytes() int { return j.bytes }

// Copied returns the size in bytes of the tree nodes that the transaction replaced in
// persisted maps. The previous version keeps them alive.
func (j *Journal) Copied() int { return j.copied }

// Changes returns one Change for each changed row, from its value before the transaction to its
// final value. The rows are in the order in which they were first changed. A row that the
// transaction created and then removed is omitted.
func (j *Journal) Changes() []Change {
	if len(j.changes) < 2 {
		return j.changes
	}
	type place struct {
		key  string
		kind reflect.Type
	}
	seen := make(map[place]int, len(j.changes))
	out := make([]Change, 0, len(j.changes))
	for _, c := range j.changes {
		row := c.After
		if row == nil {
			row = c.Before
		}
		at := place{c.Key, reflect.TypeOf(row)}
		if i, ok := seen[at]; ok {
			out[i].After = c.After
			continue
		}
		seen[at] = len(out)
		out = append(out, c)
	}
	kept := out[:0]
	for _, c := range out {
		if c.Before != nil || c.After != nil {
			kept = append(kept, c)
		}
	}
	return kept
}

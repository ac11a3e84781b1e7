package state

import (
	"cmp"
	"fmt"
	"sort"
	"sync"
	"time"

	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Record is one entry of the [History]: the view after a command, and the rows that the command
// changed. It is shared, and must not be modified.
type Record struct {
	View    *View
	Changes []mvcc.Change
	Origin  mvcc.Origin

	expired bool // the command deleted keys whose TTL had expired

	cost int // bytes, as charged against MaxHistoryBytes
}

// History retains the most recent views, each with the rows that its command changed. It evicts the
// oldest records when it exceeds [MaxHistoryChanges] or [MaxHistoryBytes], but always keeps the
// newest record. It is kept only in memory, and is not part of snapshots. It is safe for concurrent
// use.
//
// The history is complete: replaying its changes on any retained view reproduces the later views,
// except for the etcd and ZooKeeper stores. Keeping a view for only some commands would not lower
// the peak memory use, and point-in-time reads would have to rebuild the missing views.
type History struct {
	mu      sync.Mutex
	records []Record // ordered by index; records[0] is the starting view
	backing []Record // the array that records is a slice of
	changes int
	bytes   int
	// limit is the history's memory limit in bytes. It applies only if it is positive and lower
	// than MaxHistoryBytes.
	limit int
	// removals, loops and failures track removed services, crash loops and failing checks. They are
	// kept apart from the records, which a busy cluster evicts within minutes.
	removals overview.Removals
	loops    overview.CrashLoops
	failures failureTimes
	created  time.Time
}

// ClusterCreated returns the time of the log entry that gave the cluster its ID. It is zero if this server has
// started from a snapshot that includes that entry.
func (h *History) ClusterCreated() time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.created
}

// Limit lowers the bytes that the history may keep, and evicts records at once.
func (h *History) Limit(bytes int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.limit = bytes
	h.evict()
}

// reset discards all records, and restarts the history at v.
func (h *History) reset(v *View) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.records) > 0 && h.records[0].View.epoch != v.epoch {
		h.loops = overview.CrashLoops{} // keep h.removals, which stay valid for services that v lacks
	}
	h.records, h.backing, h.failures = nil, nil, failureTimes{}
	h.append(Record{View: v})
	h.changes, h.bytes = 0, 0
}

// forHistory returns a copy of v without the tables that the history omits, such as the etcd and
// ZooKeeper stores. Otherwise the history would keep their old versions in memory. The copy still
// has the hash of the whole state.
func (v *View) forHistory() *View {
	if !v.partlyRetained {
		return v
	}
	stripped := *v
	for _, d := range schema.domains {
		if d.table.clear != nil {
			d.table.clear(&stripped)
		}
	}
	return &stripped
}

// retained estimates how many bytes the history keeps alive for one transaction.
func retained(changes []mvcc.Change, j *mvcc.Journal) int {
	rows := j.Bytes()
	if rows > 2*changeOverhead {
		// Measure the replaced rows in memory too. Their encoded size can be far too low, for
		// example for a long list of short strings.
		replaced := 0
		for _, c := range changes[:min(len(changes), MaxHistoryChanges)] {
			replaced += QueryResultSize(c.Before)
		}
		rows = max(rows, replaced)
	}
	// changeOverhead assumes a typical number of copied tree nodes, which changes in deep or wide
	// trees exceed. Use the journal's count of copied bytes in that case. Double it, because it
	// excludes secondary indexes, which may copy as much again.
	return rows + max(changeOverhead*len(changes), 2*j.Copied())
}

// add appends a record and evicts the oldest ones until the limits hold.
func (h *History) add(r Record, j *mvcc.Journal) {
	r.cost = retained(r.Changes, j)
	h.mu.Lock()
	defer h.mu.Unlock()
	if n := len(h.records); n > 0 && h.records[n-1].View.Cluster() == (ClusterID{}) {
		h.created = time.UnixMilli(r.View.At)
	}
	h.append(r)
	step := h.failures.withoutStops(r.step())
	h.removals.Note(step)
	h.loops.Note(step)
	h.removals.NoteLoops(step, &h.loops)
	h.changes += len(r.Changes)
	h.bytes += r.cost
	h.evict()
}

func (h *History) evict() {
	drop, limit := 0, min(cmp.Or(h.limit, MaxHistoryBytes), MaxHistoryBytes)
	for drop < len(h.records)-1 && (h.changes > MaxHistoryChanges || h.bytes > limit) {
		// Evict the oldest record. The record after it becomes the view at which the history
		// starts. Drop that record's changes, because they refer to the evicted view.
		next := &h.records[drop+1]
		h.changes -= len(next.Changes)
		h.bytes -= next.cost
		next.Changes, next.cost = nil, 0
		drop++
	}
	// Clear the evicted records, so that their views can be garbage collected now. Their slots are
	// reused when append moves the records to the front.
	clear(h.records[:drop])
	h.records = h.records[drop:]
}

// append adds r as the newest record. When the records reach the end of h.backing, they are moved
// to its front. h.backing is reallocated if they fill at least three quarters of it, or less than a
// quarter.
func (h *History) append(r Record) {
	r.View = r.View.forHistory()
	if n := len(h.records); n == cap(h.records) || 4*n < len(h.backing) {
		if 4*n >= 3*len(h.backing) || 4*n < len(h.backing) {
			h.backing = make([]Record, 3*n/2+2)
		}
		copy(h.backing, h.records)
		clear(h.backing[n:])
		h.records = h.backing[:n]
	}
	h.records = append(h.records, r)
}

// Bytes returns the estimated memory that the history retains. It does not exceed
// [MaxHistoryBytes], unless the newest change alone is larger.
func (h *History) Bytes() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.bytes
}

// Oldest returns the index of the oldest retained view.
func (h *History) Oldest() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.records[0].View.Index
}

// At returns the state as of index, which is the newest view whose index is not higher. If index
// precedes the oldest retained view, the error has code [mvcc.Compacted] and states the oldest
// index.
func (h *History) At(index uint64) (*View, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	i, err := h.find(index)
	if err != nil {
		return nil, err
	}
	return h.records[i].View, nil
}

// AtTime is like [History.At], but selects the view by a time in Unix milliseconds.
func (h *History) AtTime(at int64) (*View, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := sort.Search(len(h.records), func(i int) bool { return h.records[i].View.At > at }) - 1
	if i < 0 {
		oldest := h.records[0].View
		return nil, &mvcc.Error{Code: mvcc.Compacted, Text: fmt.Sprintf(
			"time %d is older than the retained history, which starts at index %d, time %d", at, oldest.Index, oldest.At)}
	}
	return h.records[i].View, nil
}

// Since returns the records of all changes after index, oldest first. If index precedes the oldest
// retained view, it returns an error with code [mvcc.Compacted], never an empty list.
func (h *History) Since(index uint64) ([]Record, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	i, err := h.find(index)
	if err != nil {
		return nil, err
	}
	return append([]Record(nil), h.records[i+1:]...), nil
}

func (h *History) find(index uint64) (int, error) {
	i := sort.Search(len(h.records), func(i int) bool { return h.records[i].View.Index > index }) - 1
	if i < 0 {
		return 0, &mvcc.Error{Code: mvcc.Compacted, Text: fmt.Sprintf(
			"index %d is older than the retained history, which starts at index %d", index, h.records[0].View.Index)}
	}
	return i, nil
}

// walkBack calls f for each record that led to v, newest first. It returns the index and the time
// at which the visited part of the history begins. Records that are evicted during the walk may be
// left out.
func (h *History) walkBack(v *View, f func(*Record)) (begins uint64, at int64) {
	begins, at = v.Index, v.At
	chunk := make([]Record, historyChunk)
	for {
		n, first := h.copyUpTo(v.epoch, begins, chunk)
		for i := range chunk[:n] {
			r := &chunk[i]
			if first && i == n-1 {
				return r.View.Index, r.View.At
			}
			f(r)
			begins, at = r.View.Index-1, r.View.At
		}
		if n == 0 {
			return begins, at
		}
	}
}

// copyUpTo fills into with the newest records whose index does not exceed index, newest first. It
// returns the number of records, and reports whether they include the oldest record of the history.
// It copies nothing if the history belongs to another epoch.
func (h *History) copyUpTo(epoch, index uint64, into []Record) (n int, first bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.records[0].View.epoch != epoch {
		return 0, false
	}
	i := sort.Search(len(h.records), func(i int) bool { return h.records[i].View.Index > index })
	for n < len(into) && i > 0 {
		i--
		into[n] = h.records[i]
		n++
	}
	return n, n > 0 && i == 0
}

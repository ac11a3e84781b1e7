package state

import (
	"cmp"
	"fmt"
	"sort"
	"sync"
	"time"

	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Record is one step of the history: the view after a command and the rows that
// the command changed. It is shared: nobody may write to it.
type Record struct {
	View    *View
	Changes []mvcc.Change
	Origin  mvcc.Origin

	expired bool // whether the command removed keys whose lives were over

	cost int // bytes, as charged against MaxHistoryBytes
}

// History remembers the last views by their index, each with the rows that it
// changed. It is bounded by [MaxHistoryChanges] and [MaxHistoryBytes], whichever
// is reached first, and holds at least the newest record. It is not in a
// snapshot. Its methods may be called from any goroutine.
type History struct {
	mu      sync.Mutex
	records []Record // ordered by index; records[0] may have no Changes before it
	backing []Record // where records lies
	changes int
	bytes   int
	// limit replaces MaxHistoryBytes if it is positive and lower.
	limit int
	// removals, loops and failures outlive the records, which a busy cluster evicts within minutes.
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

// reset forgets everything and begins anew with v.
func (h *History) reset(v *View) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.records) > 0 && h.records[0].View.epoch != v.epoch {
		h.loops = overview.CrashLoops{} // removals still hold for the services that the new view lacks
	}
	h.records, h.backing, h.failures = nil, nil, failureTimes{}
	h.append(Record{View: v})
	h.changes, h.bytes = 0, 0
}

// forHistory returns v without the tables that the history omits, whose old values it would
// otherwise keep alive. The hash remains that of the whole state.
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
		// Long lists of short strings are much larger in memory than encoded.
		replaced := 0
		for _, c := range changes[:min(len(changes), MaxHistoryChanges)] {
			replaced += AnswerSize(c.Before)
		}
		rows = max(rows, replaced)
	}
	// Deep or wide trees copy more than changeOverhead allows for. A derived index
	// may copy as much again.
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
		// The oldest record becomes a view to start from: how it came to be is
		// forgotten with the view before it.
		next := &h.records[drop+1]
		h.changes -= len(next.Changes)
		h.bytes -= next.cost
		next.Changes, next.cost = nil, 0
		drop++
	}
	// What was dropped is let go at once, its place when the others move up.
	clear(h.records[:drop])
	h.records = h.records[drop:]
}

// append adds a record after the others. At the end of their memory, the records move to its
// front. The memory is resized if they fill more than three quarters of it, or less than a quarter.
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

// Bytes is what the history is charged with, never more than [MaxHistoryBytes]
// unless the newest change alone is larger.
func (h *History) Bytes() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.bytes
}

// Oldest is the index of the oldest view that is remembered.
func (h *History) Oldest() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.records[0].View.Index
}

// At returns the view as of an index: the newest one that is not above it. An
// index before the oldest view gets an error of code [mvcc.Compacted] that names
// the oldest.
func (h *History) At(index uint64) (*View, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	i, err := h.find(index)
	if err != nil {
		return nil, err
	}
	return h.records[i].View, nil
}

// AtTime returns the view as of a time in Unix milliseconds, likewise.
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

// Since returns every step after the view of an index, oldest first. An index
// before the oldest view gets an error of code [mvcc.Compacted], never an empty
// list.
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

package state

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/mvcc"
)

// recentResults holds the results of the latest log entries that carry a write tag ([attempt.Tag]).
// If a write is retried after a change of leader, the new leader can return the original result
// instead of executing the write twice. The results are not part of the replicated state. Every
// server keeps them, because any server may become the leader.
type recentResults struct {
	mu      sync.Mutex
	results []recentResult // oldest first; lookups are too rare to justify a map
	bytes   int
	// gapIndex and gapTime mark the last gap in the recorded results. Gaps arise when the server
	// loads a snapshot, repairs its state or evicts old results, and for entries from before
	// protocol version 10. The results are complete for the entries whose index is above gapIndex,
	// and for those that were applied after gapTime.
	gapIndex uint64
	gapTime  time.Time
	// latest is the index of the last applied entry.
	latest uint64
}

type recentResult struct {
	tag     attempt.Tag
	index   uint64
	applied time.Time
	bytes   int
	result  Result
}

var (
	errForgotten = &mvcc.Error{Code: mvcc.Timeout, Text: "the leader's record of recent writes is incomplete"}
	errOversized = &mvcc.Error{Code: mvcc.Timeout, Text: "the write was executed, but its result was too large to keep"}
)

// add records the results of a batch of entries, and evicts the oldest ones beyond the limits.
func (r *recentResults) add(logs []*raft.Log, results []any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	for i, l := range logs {
		r.latest = max(r.latest, l.Index)
		if len(l.Extensions) != len(attempt.Tag{}) {
			continue
		}
		result := results[i].(Result)
		size := len(result.Payload)
		if result.Err != nil || result.Txn != nil || result.ACL != nil || result.Session != nil {
			size = QueryResultSize(results[i])
		}
		if size > maxRecentResultBytes {
			result, size = Result{Err: errOversized}, 0
		}
		size += sizeOf[recentResult]()
		r.results = append(r.results, recentResult{attempt.Tag(l.Extensions), l.Index, now, size, result})
		r.bytes += size
	}
	for len(r.results) > 0 && (r.bytes > maxRecentBytes || now.Sub(r.results[0].applied) > maxRecentAge) {
		oldest := &r.results[0]
		r.gapIndex, r.gapTime = max(r.gapIndex, oldest.index), oldest.applied
		r.bytes -= oldest.bytes
		*oldest = recentResult{}
		r.results = r.results[1:]
		if len(r.results) == 0 {
			r.results = nil
		}
	}
}

// reset discards all results. It is called when the results up to the given log index are missing
// or unreliable, as after a snapshot was loaded.
func (r *recentResults) reset(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.results, r.bytes, r.gapIndex, r.gapTime, r.latest = nil, 0, index, time.Now(), index
}

// Position returns the Raft index of the last applied log entry. Unlike the index of the view, it
// also advances for entries that have no effect.
func (m *Machine) Position() uint64 {
	m.recent.mu.Lock()
	defer m.recent.mu.Unlock()
	return m.recent.latest
}

// Recall looks up the result of an earlier attempt of a retried write. It returns nil if no earlier
// attempt has been applied. If this server cannot tell, the result has an error with code
// [mvcc.Timeout]. That includes a result that was too large to keep.
//
// To decide whether its records reach back far enough, Recall uses the attempt's log index if it
// has one, and otherwise its start time. The start time is less reliable: it is too late if the
// sender was paused and its clocks did not notice. It is needed for a write from another
// datacenter, which has no usable index.
func (m *Machine) Recall(tag attempt.Tag, a attempt.Attempt) *Result {
	r := &m.recent
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, recent := range slices.Backward(r.results) {
		if recent.tag == tag {
			return new(recent.result)
		}
		if recent.index <= *a.After {
			break
		}
	}
	complete := *a.After >= r.gapIndex
	if *a.After == 0 {
		complete = a.Began.Earliest().After(r.gapTime)
	}
	if complete && m.View().Protocol() >= tagVersion {
		return nil
	}
	return &Result{Err: errForgotten}
}

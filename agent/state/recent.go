package state

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/internal/attempt"
	"github.com/muster-sd/muster/kv/mvcc"
)

// recentResults holds the results of the latest tagged log entries, so that a new leader can answer
// a repeated write. It is not part of the replicated state.
type recentResults struct {
	mu      sync.Mutex
	results []recentResult // oldest first; repetitions are too rare to pay for a map
	bytes   int
	// The list is complete for the entries above gapIndex, and for those applied after gapTime.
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
			size = AnswerSize(results[i])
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

// reset forgets all results, because those up to a log index are missing or unreliable.
func (r *recentResults) reset(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.results, r.bytes, r.gapIndex, r.gapTime, r.latest = nil, 0, index, time.Now(), index
}

// Position returns the index of the last applied log entry. Unlike the view's, it counts entries without effect.
func (m *Machine) Position() uint64 {
	m.recent.mu.Lock()
	defer m.recent.mu.Unlock()
	return m.recent.latest
}

// Recall returns the result of the earlier attempts of a repeated write, or nil if none of the applied
// entries belongs to it. If this server cannot tell, the result has an error with code [mvcc.Timeout].
//
// The attempt's log index takes precedence over its start time, which is too late if the sender's clocks
// have missed a pause.
func (m *Machine) Recall(a *attempt.Attempt) *Result {
	r := &m.recent
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, recent := range slices.Backward(r.results) {
		if recent.tag == a.Tag {
			return new(recent.result)
		}
		if recent.index <= a.After {
			break
		}
	}
	complete := a.After >= r.gapIndex
	if a.After == 0 {
		complete = a.Began.Earliest().After(r.gapTime)
	}
	if complete && m.View().Protocol() >= tagVersion {
		return nil
	}
	return &Result{Err: errForgotten}
}

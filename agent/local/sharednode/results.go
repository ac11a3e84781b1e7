package sharednode

import (
	"context"
	"iter"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/loop"
)

// markDirty asks storeResults to compare the job's latest result with the replicated state, and to
// write it if they differ. If result is not nil, it becomes the job's latest result.
func (c *checks) markDirty(j *job, result *shared.Result) {
	c.resultsMu.Lock()
	defer c.resultsMu.Unlock()
	if result != nil {
		j.last = result
	}
	c.dirty[j] = true
	loop.Wake(c.due)
}

// writeOutputNow makes storeResults write the job's latest output immediately instead of at the
// next check_update_interval. It is called when the check has the same status as before, but for a
// different reason.
func (c *checks) writeOutputNow(j *job) {
	c.resultsMu.Lock()
	j.causes++
	c.resultsMu.Unlock()
	c.markDirty(j, nil)
}

// storeResults writes check results to Raft until ctx is done. It keeps comparing each job's latest
// result with the replicated state until they agree. A write that was lost or ignored is therefore
// repeated with the newest result, as long as the check is still assigned to this member.
func (c *checks) storeResults(ctx context.Context, write func(*shared.Results) error) {
	for backoff.Sleep(ctx, gatherTime) {
		v := c.view()
		results, causes := c.dueResults(v)
		switch {
		case len(results) == 0:
			select {
			case <-c.due:
			case <-ctx.Done():
			}
		case writeResults(v, c.name, results, write) != nil:
			backoff.Sleep(ctx, retryPause)
		default:
			c.noteWritten(causes)
			c.logResults(v, results)
		}
	}
}

// dueResults returns the check results that must be written immediately. Those are a check's first
// result, a new status, a new reason for the status, and a reassignment to another member. Other
// changes of output are queued for the next check_update_interval. After a successful write, the
// caller must pass the returned map to noteWritten.
func (c *checks) dueResults(v *state.View) (due []shared.Result, causes map[*job]int) {
	c.resultsMu.Lock()
	defer c.resultsMu.Unlock()
	unsettled := c.dirty
	c.dirty, causes = map[*job]bool{}, map[*job]int{}
	for j := range unsettled {
		row := j.assigned(v)
		if row == nil || j.last == nil {
			continue
		}
		r, stored := *j.last, v.Health.Check(c.name, row.ID)
		r.CheckID, r.ModifyIndex = row.ID, row.ModifyIndex
		switch {
		case r.TakenBy != "":
			// The result hands the check over to another member. Write it only once: if the write
			// is lost, the next execution of the check decides again.
			due, j.last = append(due, r), nil
		case r.Status != stored.Status || !row.HasResult || (j.written != j.causes && r.Output != stored.Output):
			due, c.dirty[j], causes[j] = append(due, r), true, j.causes
		default:
			j.written = j.causes
			c.outputs.note(row, stored, r.Output)
		}
	}
	return due, causes
}

// noteWritten records, for each job in the map, that the latest reason for its check's status has
// been written. Comparing the job's output with the stored output would not show that, because the
// servers truncate outputs when they are short of space.
func (c *checks) noteWritten(causes map[*job]int) {
	c.resultsMu.Lock()
	defer c.resultsMu.Unlock()
	for j, count := range causes {
		j.written = count
	}
}

// logResults logs the checks that the given results have reassigned to another member, or have made
// critical. The results have just been written, and v is the state from before the write.
func (c *checks) logResults(v *state.View, results []shared.Result) {
	for _, r := range results {
		if r.TakenBy != "" {
			c.cfg.Metrics.CountOfNode("muster.shared.takeovers", c.name)
			c.cfg.Logger.Warn("cannot reach the target of a shared check; reassigning the check to another member", "check", r.CheckID,
				"member", c.view().Shared.Member(c.name, r.TakenBy).Name)
		} else if r.Status == health.Critical && (v.Health.Check(c.name, r.CheckID).Status != r.Status || !v.Shared.Check(c.name, r.CheckID).HasResult) {
			c.cfg.Logger.Warn("a shared check is now critical", "check", r.CheckID, "output", r.Output)
		}
	}
}

// writeResults writes check results in batches. Each batch names the version of the member list in
// v, so that the state machine ignores it if the members have changed since.
func writeResults(v *state.View, node string, results []shared.Result, write func(*shared.Results) error) error {
	for batch := range batches(results, func(r shared.Result) int { return len(r.CheckID) + len(r.Output) }) {
		if err := write(&shared.Results{Node: node, MembersIndex: v.Shared.Node(node, nil).MembersIndex, Results: batch}); err != nil {
			return err
		}
	}
	return nil
}

// batches splits items into batches that each fit into one Raft log entry; see maxBatch and
// maxBatchBytes.
func batches[T any](items []T, size func(T) int) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		for len(items) > 0 {
			n, bytes := 1, size(items[0])
			for ; n < min(len(items), maxBatch) && bytes+size(items[n]) <= maxBatchBytes; n++ {
				bytes += size(items[n])
			}
			if !yield(items[:n]) {
				return
			}
			items = items[n:]
		}
	}
}

// outputs buffers the check outputs that have changed without a change of status. They are written
// only once per check_update_interval.
type outputs struct {
	mu      sync.Mutex
	pending map[string]shared.Result // by check ID
	bytes   int
}

// note records the latest output of a check.
func (o *outputs) note(c *shared.Check, stored *health.Check, output string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if old, ok := o.pending[c.ID]; ok {
		o.bytes -= len(old.CheckID) + len(old.Output)
		delete(o.pending, c.ID)
	}
	size := len(c.ID) + len(output)
	if output == stored.Output || o.bytes+size > maxDeferredBytes {
		return
	}
	if o.pending == nil {
		o.pending = map[string]shared.Result{}
	}
	o.pending[c.ID] = shared.Result{CheckID: c.ID, ModifyIndex: c.ModifyIndex, Status: stored.Status, Output: output}
	o.bytes += size
}

// latest returns the deferred output of a check, or else the stored one.
func (o *outputs) latest(c *shared.Check, stored *health.Check) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if r, ok := o.pending[c.ID]; ok && r.ModifyIndex == c.ModifyIndex {
		return r.Output
	}
	return stored.Output
}

// run writes the buffered outputs once per interval, until ctx is done. It drops the output of a
// check that has changed since the output was buffered.
func (o *outputs) run(ctx context.Context, node string, interval time.Duration, view func() *state.View, write func(*shared.Results) error) {
	for backoff.Sleep(ctx, max(interval, retryPause)) {
		o.mu.Lock()
		pending := o.pending
		o.pending, o.bytes = nil, 0
		o.mu.Unlock()
		var results []shared.Result
		v := view()
		for _, r := range pending {
			if c := v.Shared.Check(node, r.CheckID); c != nil && c.ModifyIndex == r.ModifyIndex {
				results = append(results, r)
			}
		}
		// Ignore a failed write. The check's next run or TTL update buffers its output again.
		_ = writeResults(v, node, results, write)
	}
}

package sharednode

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/coalesce"
	"github.com/muster-sd/muster/internal/mvcc"
)

// checks runs those checks of a shared node that are assigned to this server.
type checks struct {
	*Member
	name string
	// jobs is keyed by check ID. Only the goroutine that runs [checks.follow] uses it.
	jobs    map[string]*job
	outputs outputs
	probes  coalesce.Batcher[probe, probeResult]
	tasks   sync.WaitGroup

	resultsMu sync.Mutex
	// dirty holds the jobs whose latest result may differ from the replicated state. Adding a job
	// signals the channel c.due, which wakes storeResults.
	dirty map[*job]bool
	due   chan struct{}
}

// job is a shared check that this server is running.
type job struct {
	check  *shared.Check // the check's row when the job started
	self   shared.Member // this server's member record when the job started
	runner *check.Runner
	// last is the check's latest result, or nil. The field causes counts how often the reason in
	// the check's output has changed. The field written is the value of that counter that the
	// replicated state is known to reflect. checks.resultsMu guards all three fields.
	last            *shared.Result
	causes, written int
}

// assigned returns the job's check as it is in v. It returns nil if the check was removed,
// redefined or assigned to another member since the job started.
func (j *job) assigned(v *state.View) *shared.Check {
	c := v.Shared.Check(j.check.Node, j.check.ID)
	if c == nil || c.Defined != j.check.Defined || !c.Definition.Equal(&j.check.Definition) || v.Shared.Node(c.Node, nil).Runner(c) != j.self {
		return nil
	}
	return c
}

// runChecks runs the checks that are assigned to this server, until ctx is done.
func (m *Member) runChecks(ctx context.Context, name string) {
	c := &checks{Member: m, name: name, jobs: map[string]*job{}, dirty: map[*job]bool{}, due: make(chan struct{}, 1)}
	c.probes.Send = func(_ string, batch []probe) ([]probeResult, error) { return c.sendProbes(ctx, batch) }
	write := func(results *shared.Results) error { return m.write(ctx, "", results) }
	c.tasks.Go(func() { c.storeResults(ctx, write) })
	c.tasks.Go(func() { c.outputs.run(ctx, name, m.cfg.OutputInterval, m.view, write) })
	c.follow(ctx)
	for _, j := range c.jobs {
		c.stop(j)
	}
	c.tasks.Wait()
}

// follow starts and stops the execution of checks as the replicated state changes, until ctx is
// done. Normally it visits only the checks that have changed. If the node's members change, it
// visits all checks, because any of them may have been reassigned.
func (c *checks) follow(ctx context.Context) {
	// Wait until this server has caught up with the log. An older state could name targets that are
	// no longer registered.
	for c.cfg.Replica.Ready() != nil && backoff.Sleep(ctx, retryPause) {
	}
	var w mvcc.Watch
	defer w.Reset()
	seen, members := shared.NewTable(), uint64(0)
	for ok := ctx.Err() == nil; ok; ok = w.Wait(ctx, nil) && backoff.Sleep(ctx, gatherTime) {
		w.Reset()
		v := c.view()
		w.Add(v.Gone())
		if n := v.Shared.Node(c.name, &w); n != nil && n.MembersIndex != members {
			seen, members = shared.NewTable(), n.MembersIndex
			for id := range c.jobs {
				c.update(v, id)
			}
		}
		for old, now := range v.Shared.Diff(seen, c.name, &w) {
			c.update(v, cmp.Or(now, old).ID)
		}
		seen = v.Shared
	}
}

// update starts, keeps or stops the job of a check.
func (c *checks) update(v *state.View, id string) {
	if j := c.jobs[id]; j != nil {
		if j.assigned(v) != nil {
			// Compare this server's latest result for the check with the replicated state again,
			// because a snapshot restore or a delayed write may have changed the stored status.
			c.markDirty(j, nil)
			return
		}
		c.stop(j)
	}
	if row := v.Shared.Check(c.name, id); row != nil {
		if runner := v.Shared.Node(c.name, nil).Runner(row); runner.ID == c.cfg.Self.ID {
			c.start(v, &job{check: row, self: runner})
		}
	}
}

// queue is the [check.Queue] of a shared check. Each execution of the check first waits until the
// concurrency limiter admits it.
type queue struct {
	member *Member
	check  *shared.Check
	slots  *slots
}

func (q queue) Add(ctx context.Context, do func(context.Context) bool) (cancel func()) {
	c, v := q.check, q.member.view()
	r := &run{ctx: ctx, do: do, weight: 1, timeout: cmp.Or(c.Definition.Timeout, check.DefaultTimeout)}
	if current := v.Shared.Check(c.Node, c.ID); current != nil {
		row := v.Health.Check(c.Node, c.ID)
		r.service, r.weight = strings.ToLower(row.ServiceName), weightOf(current, row)
	}
	return q.slots.add(r)
}

// weightOf returns the weight of one execution of a check, which is used to share the concurrency
// limit fairly among services. An execution that is likely to take long has a higher weight, so
// that it is interrupted first if the limit is reached.
func weightOf(c *shared.Check, row *health.Check) int {
	switch {
	case isSilent(c, row):
		return silentWeight
	case c.Definition.Timeout > maxProbeTime:
		return longWeight
	}
	return 1
}

func (c *checks) start(v *state.View, j *job) {
	d, o := registration.Runnable(j.check), c.cfg.CheckOptions
	o.Observer, o.Queue = observer{c, j, d.Kind()}, queue{c.Member, j.check, c.ownSlots}
	o.FirstWithin = firstRun
	if status := v.Health.Check(c.name, d.ID).Status; j.check.HasResult {
		o.Status, o.HasRun = status, true
	} else {
		// Retry a failed check early only if it has no result yet. Unlike an ordinary agent, a
		// shared node does not start the early retries again when the application registers again.
		o.Starting = status == health.Critical
	}
	var err error
	j.runner, err = check.Start(d, o)
	if err != nil {
		o.Observer.Notify(health.Critical, err.Error(), false)
		return
	}
	c.jobs[d.ID] = j
	c.runners.Store(keyOf(j.check), j.runner)
	c.running.Add(1)
}

// observer is the [check.Observer] of a job.
type observer struct {
	*checks
	job  *job
	kind string
}

func (o observer) Ran(s health.Status, took time.Duration)     { o.cfg.Metrics.CheckRan(o.kind, s, took) }
func (o observer) Confirm(ctx context.Context, slow bool) bool { return o.confirm(ctx, o.job, slow) }
func (o observer) CauseChanged()                               { o.writeOutputNow(o.job) }

func (o observer) Notify(status health.Status, output string, _ bool) {
	if o.cfg.Settings.DiscardCheckOutput() {
		output = ""
	}
	o.markDirty(o.job, &shared.Result{Status: status, Output: output})
}

func (c *checks) stop(j *job) {
	j.runner.Stop()
	delete(c.jobs, j.check.ID)
	c.runners.Delete(keyOf(j.check))
	c.running.Add(-1)
	c.resultsMu.Lock()
	defer c.resultsMu.Unlock()
	delete(c.dirty, j)
}

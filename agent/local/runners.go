package local

import (
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// runners carry out the checks. They are started and stopped under the registry's change
// lock, and tell the table what the checks say.
type runners struct {
	cfg   *Config
	table *table
	store *store
	// running is that checks are carried out; catalog is what some of them look at.
	running bool
	catalog Catalog
	// discard says that the output of checks is not kept.
	discard atomic.Bool
}

// begin carries out all checks from now on.
func (r *runners) begin(cat Catalog) {
	r.running, r.catalog = true, cat
	for _, c := range r.table.checks {
		// A check from a file has no last result, so it hides its instance until it has run.
		within := time.Duration(0)
		if c.fromFile {
			within = time.Duration(len(r.table.checks)) * startStagger
		}
		r.start(c, within)
	}
}

// end stops all checks, and waits for those under way. Output that was held back stays
// unwritten: the agent ends.
func (r *runners) end() {
	r.running = false
	for id := range r.table.checks {
		r.stop(id)
	}
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	for _, c := range r.table.checks {
		c.noLonger()
	}
}

// start begins to carry out a check, unless somebody does or nobody can. If firstWithin is
// positive, the first run is due within that time.
func (r *runners) start(c *localCheck, firstWithin time.Duration) {
	if !r.running || c.runner != nil || c.def.Kind() == "" {
		return
	}
	r.table.mu.Lock()
	id, output := c.row.ID, c.row.Output
	c.undecided = firstWithin > 0 && c.def.Interval > 0
	r.table.mu.Unlock()
	options := check.Options{
		Notify:        func(status health.Status, output string) { r.said(id, status, output) },
		Alias:         r.target(&c.def),
		CurrentTLS:    r.cfg.CheckTLS,
		FirstWithin:   firstWithin,
		Output:        output,
		OutputMaxSize: r.cfg.CheckOutputMaxSize,
		Logger:        r.cfg.Logger,
	}
	if ran, kind := r.cfg.CheckRan, c.def.Kind(); ran != nil {
		options.Ran = func(status health.Status, took time.Duration) { ran(kind, status, took) }
	}
	runner, err := check.Start(c.def, options)
	if err != nil { // what allow saw has changed since
		r.publish(id, health.Critical, err.Error())
		return
	}
	c.runner = runner
}

// stop ends a check, if it is carried out.
func (r *runners) stop(id string) {
	if c := r.table.checks[id]; c != nil && c.runner != nil {
		c.runner.Stop()
		c.runner = nil
	}
}

// handOver gives a runner to the same check registered anew, and reports whether it could:
// a client that registers often must not keep the check from ever being run.
func handOver(old, now *localCheck, reload bool) bool {
	if old.runner == nil || (old.def.Kind() == check.TTL && !reload) || !sameProbe(&old.def, &now.def) {
		return false
	}
	now.runner, old.runner = old.runner, nil
	return true
}

// said notes what a run of a check has come to, or that its time ran out. The next start
// goes on from the last status. Who updates a TTL check writes that down himself, once he
// keeps nobody else waiting.
func (r *runners) said(id string, status health.Status, output string) {
	if r.publish(id, status, output) && !r.table.isUpdated(id) {
		r.keepState(id)
	}
}

// keepState writes down what a check says now.
func (r *runners) keepState(id string) {
	r.store.keepState(id, func() *stateRecord { return r.table.stateOf(id) })
}

// publish notes what a check says now, tells people if its status turned, and reports
// whether it did.
func (r *runners) publish(id string, status health.Status, output string) (turned bool) {
	if r.discard.Load() {
		output = ""
	}
	now, before := r.table.setStatus(id, status, output)
	if now == nil {
		return false
	}
	if status == health.Critical {
		r.cfg.Logger.Warn(logCheckCritical, "check", id, "output", output)
	}
	if r.cfg.CheckTurned != nil {
		r.cfg.CheckTurned(now, before)
	}
	return true
}

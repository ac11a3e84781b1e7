package render

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/watch"
	"github.com/muster-sd/muster/internal/backoff"
)

// query identifies the request behind a call of a template function.
type query struct {
	kind, name, tag, datacenter string // kind is a type of package watch
	passing                     bool
}

// nothingApplied is the index with which a query claims nothing. The agent would count a query
// without an index as a client that applies each response at once.
const nothingApplied = 1

// dependency is one query of the template. dependencies.mu guards all fields but follower.
type dependency struct {
	follower watch.Follower
	latest   *result

	// applied is the result with which the last successful round was rendered, or nil.
	applied *result
	// offered is set if a later round has used other data than applied, which the file's reader may
	// therefore have.
	offered bool

	stop      context.CancelFunc // ends the blocking queries
	interrupt context.CancelFunc // ends the current request or pause, so that the next has a new index
}

// isApplied reports whether the file's reader is known to have the latest data.
func (d *dependency) isApplied() bool {
	return d.applied != nil && !d.offered && d.applied.hash == d.latest.hash
}

// index returns the index of the newest result that the file's reader is known to have.
func (d *dependency) index() uint64 {
	if d.isApplied() {
		d.applied = d.latest
	}
	if d.applied == nil {
		return nothingApplied
	}
	return d.applied.index
}

// dependencies holds the queries of a template.
type dependencies struct {
	agent Agent
	log   *onceLog
	// changed receives a value when the result of a query has changed.
	changed chan struct{}
	// follows is set if each query gets blocking queries, which running counts.
	follows bool
	running sync.WaitGroup

	// Only the goroutine that renders uses these maps. used has the results of the current round.
	all  map[query]*dependency
	used map[query]*result

	mu      sync.Mutex
	failing int // the number of dependencies whose last request has failed
}

func newDependencies(agent Agent, log *onceLog) *dependencies {
	return &dependencies{agent: agent, log: log, changed: make(chan struct{}, 1), all: map[query]*dependency{}}
}

func (s *dependencies) beginRound() {
	s.used = make(map[query]*result, len(s.all))
	select {
	case <-s.changed: // this round will see that change
	default:
	}
}

// get returns the result of a query, which stays the same throughout a round. It fetches a new query
// at once, so that the template never sees a placeholder. While a known query fails, its last result
// applies, so that one failing query does not hold back the changes of the others.
func (s *dependencies) get(ctx context.Context, q query) (*result, error) {
	q.datacenter = cmp.Or(q.datacenter, s.agent.Datacenter)
	d := s.all[q]
	if d == nil {
		d = &dependency{follower: watch.Follower{Get: s.agent.Get, Query: s.watchQuery(q)}}
		first, cancel := context.WithTimeoutCause(ctx, s.agent.Timeout, s.agent.ErrTimeout)
		defer cancel()
		var err error
		if d.latest, err = d.fetch(first, 0, nil); err != nil {
			return nil, err
		}
		// The agent counts the first result as applied until the next query says otherwise. That query
		// therefore does not wait for the end of a slow round.
		if s.all[q] = d; s.follows {
			ctx, d.stop = context.WithCancel(ctx)
			s.running.Go(func() { s.poll(ctx, d) })
		}
	}
	r := s.used[q]
	if r == nil {
		s.mu.Lock()
		r, d.offered = d.latest, !d.isApplied()
		s.mu.Unlock()
		s.used[q] = r
	}
	if r.filtered {
		needs := "service:read and node:read"
		if q.kind == watch.KeyPrefix {
			needs = "key:read"
		}
		if r.isEmpty() {
			return nil, fmt.Errorf("ACLs hide all results: the token needs %s for them", needs)
		}
		s.log.once(warning, needs, fmt.Sprintf("Warning: ACLs hide some results of %s: the token needs %s for each one.", &d.follower.Query, needs))
	}
	return r, nil
}

func (s *dependencies) watchQuery(q query) watch.Query {
	out := watch.Query{Type: q.kind, Datacenter: q.datacenter, PassingOnly: q.passing, Stale: true}
	switch q.kind {
	case watch.Key:
		out.Key, out.Stale = q.name, s.agent.StaleKeys
	case watch.KeyPrefix:
		out.Prefix, out.Stale = q.name, s.agent.StaleKeys
	default:
		out.Service = q.name
	}
	if q.tag != "" {
		out.Tags = []string{q.tag}
	}
	return out
}

// fetch sends one request. It decodes the response only if that differs from previous.
func (d *dependency) fetch(ctx context.Context, index uint64, previous *result) (*result, error) {
	change, err := d.follower.After(ctx, index)
	if err != nil {
		return nil, err
	}
	hash := sha256.Sum256(fmt.Appendf(change.Data[:len(change.Data):len(change.Data)], "%t", change.Filtered))
	if previous != nil && previous.hash == hash {
		same := *previous
		same.index = change.Index
		return &same, nil
	}
	r := &result{index: change.Index, hash: hash, filtered: change.Filtered}
	return r, r.decode(d.follower.Query.Type, change.Data)
}

// onlyEmptyLists reports whether the round has used a list, and has found nothing at all. The query
// of a single key is not a list, because ACLs deny it instead of filtering it.
func (s *dependencies) onlyEmptyLists() (found bool) {
	for q, r := range s.used {
		if !r.isEmpty() {
			return false
		}
		found = found || q.kind != watch.Key
	}
	return found
}

// dropAbandoned drops the dependencies that only earlier, failed rounds have used.
func (s *dependencies) dropAbandoned() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for q, d := range s.all {
		if s.used[q] == nil && d.applied == nil {
			d.stop()
			delete(s.all, q)
		}
	}
}

// acknowledge records that the current round has succeeded, and drops the dependencies that the
// round has not used.
func (s *dependencies) acknowledge() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for q, d := range s.all {
		switch r := s.used[q]; {
		case r == nil:
			d.stop()
			delete(s.all, q)
		case d.offered:
			if d.applied, d.offered = r, false; d.interrupt != nil {
				d.interrupt()
			}
		}
	}
}

// stop ends all blocking queries.
func (s *dependencies) stop() {
	for _, d := range s.all {
		d.stop()
	}
	s.running.Wait()
}

// poll sends the blocking queries of one dependency until ctx is canceled.
func (s *dependencies) poll(ctx context.Context, d *dependency) {
	failures := 0
	defer func() { s.countFailing(failures > 0, false) }()
	for ctx.Err() == nil {
		step, cancel := context.WithCancel(ctx)
		s.mu.Lock()
		index, previous := d.index(), d.latest
		d.interrupt = cancel
		s.mu.Unlock()
		if failures > 0 {
			index = nothingApplied // the servers may have been replaced, so that the old index would block
		}
		began := time.Now()
		r, err := d.fetch(step, index, previous)
		switch {
		case step.Err() != nil:
		case err != nil:
			s.countFailing(failures > 0, true)
			s.log.once(queryFailed, causeOf(err), fmt.Sprintf("Error: cannot follow %s, so its last result stays in use: %v", &d.follower.Query, err))
			failures++
			backoff.Sleep(step, watch.RetryAfter(failures, err))
		default:
			s.countFailing(failures > 0, false)
			failures = 0
			backoff.Sleep(step, s.record(d, r, index)-time.Since(began))
		}
		cancel()
	}
}

// record stores the response to a request with the index sent, and returns the shortest time from
// that request to the next.
func (s *dependencies) record(d *dependency, r *result, sent uint64) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.hash != d.latest.hash {
		select {
		case s.changed <- struct{}{}:
		default:
		}
	}
	d.latest = r
	switch {
	case !d.isApplied():
		return repeatInterval
	case r.index == sent:
		return unchangedDelay
	}
	return 0
}

// countFailing records whether a dependency was failing, and whether it is failing now.
func (s *dependencies) countFailing(was, is bool) {
	if was == is {
		return
	}
	s.mu.Lock()
	if is {
		s.failing++
	} else {
		s.failing--
	}
	recovered := s.failing == 0
	s.mu.Unlock()
	if recovered {
		s.log.resolved(queryFailed, "All queries work again.")
	}
}

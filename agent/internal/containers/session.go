package containers

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
)

// session is one subscription to the engine's events, with the requests that accompany it. Only the goroutine of
// [session.run] uses the tracker, and it never waits for the engine.
type session struct {
	tracker *tracker
	// settled is called whenever no container awaits an inspection.
	settled func()
	// results carries the outcomes of requests, as functions for that goroutine.
	results  chan func()
	fail     context.CancelCauseFunc
	requests sync.WaitGroup

	engine Engine
	// since is the time of the first listing. The engine is set by then.
	since time.Time
}

// run returns why the session has ended, after all its requests have.
func (s *session) run(ctx context.Context, connect func(context.Context) (Engine, error)) error {
	ctx, s.fail = context.WithCancelCause(ctx)
	defer s.close()
	s.requests.Go(func() { s.fail(s.follow(ctx, connect)) })
	retry, overdue := time.NewTicker(retryInterval), time.After(startWait)
	defer retry.Stop()
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case apply := <-s.results:
			apply()
		case <-retry.C:
			s.tracker.reviewUnconfirmed()
		case <-overdue:
			s.tracker.problems.set(aboutEngine, Problem{Engine: true, Text: fmt.Sprintf("Docker API: no response within %v", startWait)})
		}
		if !s.since.IsZero() {
			overdue = nil
			s.startInspections(ctx)
		}
	}
}

func (s *session) close() {
	s.requests.Wait()
	if s.engine != nil {
		s.engine.Close()
	}
}

// wasSteady reports whether the session worked for long enough that its end alone is no fault.
func (s *session) wasSteady() bool { return !s.since.IsZero() && time.Since(s.since) >= steadyStream }

// deliver passes a result to [session.run], unless the session has ended.
func (s *session) deliver(ctx context.Context, apply func()) {
	if ctx.Err() != nil {
		return // the result may be just the cancellation
	}
	select {
	case s.results <- apply:
	case <-ctx.Done():
	}
}

// follow reads events until that fails. It subscribes before the first listing, so that no change falls in between.
func (s *session) follow(ctx context.Context, connect func(context.Context) (Engine, error)) error {
	timeout := time.AfterFunc(requestTimeout, func() { s.fail(errTimeout) })
	defer timeout.Stop()
	engine, err := connect(ctx)
	if err != nil {
		return err
	}
	s.engine = engine
	stream, err := subscribe(ctx, engine)
	if err != nil {
		return err
	}
	defer stream.Close()
	timeout.Stop()
	s.requests.Go(func() { s.fail(s.keepListing(ctx)) })
	return readEvents(stream, func(e event) {
		s.deliver(ctx, func() { s.tracker.handle(e) })
	})
}

func (s *session) keepListing(ctx context.Context) error {
	for ctx.Err() == nil {
		all, err := list(ctx, s.engine)
		if err != nil {
			return err
		}
		s.deliver(ctx, func() { s.listed(all) })
		backoff.Sleep(ctx, listInterval)
	}
	return ctx.Err()
}

func (s *session) listed(all []summary) {
	if err := s.tracker.listed(all); err != nil {
		s.fail(err)
	} else if s.since.IsZero() {
		s.since = time.Now()
		s.tracker.problems.set(aboutEngine, Problem{})
	}
}

func (s *session) startInspections(ctx context.Context) {
	for e := s.tracker.next(); e != nil; e = s.tracker.next() {
		s.requests.Go(func() {
			in, err := inspect(ctx, s.engine, e.id)
			s.deliver(ctx, func() { s.tracker.inspected(e, in, err) })
		})
	}
	if s.tracker.inspections == 0 {
		s.settled()
	}
}

package watch

import (
	"context"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/incident"
)

// Set are the watches of an agent's configuration.
type Set struct {
	get Get
	log *slog.Logger

	mu      sync.Mutex
	wanted  []Definition
	ctx     context.Context // nil until the watches begin
	running []*running
	group   sync.WaitGroup
}

// running is a watch at work.
type running struct {
	Definition
	follower *Follower
	// asking ends when nothing more is asked, and telling when its handler has to end too.
	asking, telling context.Context
	leave, stop     context.CancelFunc
	ended           chan struct{}
}

// NewSet returns watches that ask an agent by get. They begin with [Set.Run].
func NewSet(get Get, log *slog.Logger) *Set { return &Set{get: get, log: log} }

// Load replaces the watches. All begin anew and tell what there is, except that events are
// not told again. A handler at work may finish if its watch stays as it is, and the next run
// waits for that; else it is ended.
func (s *Set) Load(definitions []Definition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wanted = definitions
	if s.ctx != nil && s.ctx.Err() == nil {
		s.begin()
	}
}

// Run watches until ctx ends, and then ends the handlers. It begins when settled is closed,
// but does not wait for long: the agent may find no cluster.
func (s *Set) Run(ctx context.Context, settled <-chan struct{}) {
	patience := time.NewTimer(settleLimit)
	defer patience.Stop()
	select {
	case <-settled:
	case <-patience.C:
	case <-ctx.Done():
		return
	}
	s.mu.Lock()
	s.ctx = ctx
	s.begin()
	s.mu.Unlock()
	<-ctx.Done()
	s.mu.Lock() // until then Load may begin watches
	defer s.mu.Unlock()
	s.group.Wait()
}

// begin starts the watches that are wanted, in the place of those that run.
func (s *Set) begin() {
	old := s.running
	s.running = nil
	for _, d := range s.wanted {
		before := take(&old, d)
		r := &running{Definition: d, follower: &Follower{Query: d.Query, Get: s.get}, ended: make(chan struct{})}
		r.telling, r.stop = context.WithCancel(s.ctx)
		r.asking, r.leave = context.WithCancel(r.telling)
		s.running = append(s.running, r)
		s.group.Go(func() { r.run(before, s.log.With("watch", d.Query.String())) })
	}
	for _, r := range old {
		r.stop()
	}
}

// take removes the watch that a new one takes the place of and makes it end: one for the
// same data, if possible with the same handler. It returns nil if there is none.
func take(old *[]*running, d Definition) *running {
	i := slices.IndexFunc(*old, func(r *running) bool { return reflect.DeepEqual(r.Definition, d) })
	same := i >= 0
	if !same {
		i = slices.IndexFunc(*old, func(r *running) bool { return reflect.DeepEqual(r.Query, d.Query) })
	}
	if i < 0 {
		return nil
	}
	r := (*old)[i]
	*old = slices.Delete(slices.Clone(*old), i, i+1)
	if same {
		r.leave()
	} else {
		r.stop()
	}
	return r
}

// run follows the data once the watch before has ended.
func (r *running) run(before *running, log *slog.Logger) {
	defer close(r.ended)
	defer r.stop()
	if before != nil {
		<-before.ended
		r.follower.seen = before.follower.seen
	}
	handle := r.handler()
	_ = r.follower.Follow(r.asking, func(c Change) error {
		handle(r.telling, c, log)
		return nil
	}, func(err error) {
		if err == nil {
			log.Info("watch resumed")
			return
		}
		log.Warn("watch query failed; will retry", "error", err, incident.Watch.Attr())
	})
}

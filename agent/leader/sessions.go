package leader

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/session"
)

const (
	// expiryTick is between two looks for sessions whose time is over.
	expiryTick = time.Second
	// stall is how long a leader may be stopped, as a whole process, before it takes no
	// session for silent: who wanted to renew one could not.
	stall = 5 * time.Second
	// maxExpired is how many sessions or keys end in one log entry: nothing else is applied
	// meanwhile.
	maxExpired = 256
)

// Sessions is when the sessions end that have a time to live: after twice that, since they
// were last renewed or this server began to lead. Time is that of the monotonic clock. None
// of it is in the log, so renewals cost no write. The zero value is ready.
type Sessions struct {
	mu sync.Mutex
	// ends is zero for a session whose end was decided on.
	ends map[string]time.Time
}

// Renew begins the life of a session anew. It reports false if the end of the session was
// decided on already.
func (s *Sessions) Renew(of *session.Session) bool {
	life := of.Life()
	if life == 0 {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if end, known := s.ends[of.ID]; known && end.IsZero() {
		return false
	}
	if s.ends == nil {
		s.ends = map[string]time.Time{}
	}
	s.ends[of.ID] = time.Now().Add(2 * life)
	return true
}

// Active is how many sessions have a time to live, while this server leads.
func (s *Sessions) Active() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.ends)
}

// begin gives every session its whole time.
func (s *Sessions) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ends = map[string]time.Time{}
}

// over decides on the end of all sessions of a view whose time is over, and returns their
// IDs. It begins the time of those that it did not know, and forgets those that are gone.
func (s *Sessions) over(v *state.View) []string {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	var over []string
	known := make(map[string]time.Time, len(s.ends))
	all, _ := v.Sessions.List(&session.List{}, nil)
	for _, of := range all {
		life := of.Life()
		if life == 0 {
			continue
		}
		end, ok := s.ends[of.ID]
		switch {
		case !ok:
			end = now.Add(2 * life)
		case !now.Before(end):
			end = time.Time{}
			over = append(over, of.ID)
		}
		known[of.ID] = end
	}
	s.ends = known
	return over
}

// expireSessions ends sessions that were not renewed for too long.
func (d *Deps) expireSessions(ctx context.Context) {
	if d.Sessions == nil {
		return
	}
	d.Sessions.begin()
	tick := time.NewTicker(expiryTick)
	defer tick.Stop()
	for {
		waits := time.Now()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if time.Since(waits) > stall {
			d.Sessions.begin()
		}
		if over := d.Sessions.over(d.View()); len(over) > 0 {
			began := time.Now()
			expireAll(ctx, d, "sessions", over, func(some []string) any { return &session.Expire{IDs: some} })
			d.measure("session_ttl.invalidate", began)
		}
	}
}

// expireAll proposes the end of all whose time is over, some at a time. What is not done is
// found again at the next look.
func expireAll[T any](ctx context.Context, d *Deps, what string, over []T, expire func([]T) any) {
	for some := range slices.Chunk(over, maxExpired) {
		if err := d.Apply(ctx, expire(some)); err != nil {
			if ctx.Err() == nil {
				d.Logger.Warn("cannot delete expired "+what+", will retry", "error", err)
			}
			return
		}
	}
}

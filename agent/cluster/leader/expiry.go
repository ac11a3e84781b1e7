package leader

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/replica/deadline"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

// sessionTTLs is how many TTLs a session lasts without a renewal, as in Consul.
const sessionTTLs = 2

// expire runs the deadline tracker t until ctx is canceled. all lists the keys to track in a view,
// with their TTLs, and end is called with the keys that have expired. what names the keys in log
// messages.
func expire[K comparable](ctx context.Context, d *Deps, t *deadline.Tracker[K], what string,
	all func(*state.View, *mvcc.Watch) iter.Seq2[K, time.Duration], end func([]K) error) {
	deadline.Run(ctx, t, deadline.Source[K]{
		All: func(w *mvcc.Watch) iter.Seq2[K, time.Duration] {
			view := d.Machine.View()
			w.Add(view.Gone())
			return all(view, w)
		},
		Expire:  func(_ context.Context, keys []K) error { return end(keys) },
		Serving: d.Raft.Leading,
		What:    what,
		Logger:  d.Logger,
	})
}

// Sessions holds the deadlines of sessions that have a TTL. A session ends twice its TTL after its
// last renewal or the last election. The zero value is ready.
type Sessions struct{ deadlines deadline.Tracker[string] }

// Renew resets the TTL of a session. It returns false if the session is already expiring.
func (s *Sessions) Renew(of *session.Session) bool {
	return of.Duration() == 0 || s.deadlines.Renew(of.ID, sessionTTLs*of.Duration())
}

// Active returns the number of sessions that have a TTL, while this server is the leader.
func (s *Sessions) Active() int { return s.deadlines.Len() }

// expireSessions ends the sessions that were not renewed.
func (d *Deps) expireSessions(ctx context.Context) {
	expire(ctx, d, &d.Sessions.deadlines, "sessions", func(v *state.View, w *mvcc.Watch) iter.Seq2[string, time.Duration] {
		return func(yield func(string, time.Duration) bool) {
			all, _ := v.Sessions.List(&session.List{}, w)
			for _, s := range all {
				if ttl := s.Duration(); ttl > 0 && !yield(s.ID, sessionTTLs*ttl) {
					return
				}
			}
		}
	}, func(ids []string) error {
		defer d.Metrics.Took("session_ttl.invalidate", time.Now())
		return d.Apply(ctx, &session.Expire{IDs: ids})
	})
}

// expireKeys deletes the KV entries whose TTL has passed. Writing a key again gives it a new
// [kv.TTLPeriod], which restarts its TTL.
func (d *Deps) expireKeys(ctx context.Context) {
	expire(ctx, d, new(deadline.Tracker[kv.TTLPeriod]), "keys", func(v *state.View, w *mvcc.Watch) iter.Seq2[kv.TTLPeriod, time.Duration] {
		return func(yield func(kv.TTLPeriod, time.Duration) bool) {
			v.KV.WithTTL().Prefix("", w)(func(key string, e *kv.Entry) bool { return yield(kv.TTLPeriod{Key: key, TTLIndex: e.TTLIndex}, e.TTL) })
		}
	}, func(lives []kv.TTLPeriod) error { return d.Apply(ctx, &kv.Expire{Lives: lives}) })
}

// expireDelays ends lock delays, which keep a key from being locked just after its holder's session
// has ended. A delay with a Length is timed by the leader. A delay without one ends by itself when
// the state's time reaches Until, so it needs a command only if a clock was set back.
func (d *Deps) expireDelays(ctx context.Context) {
	lapsed := func(delay kv.Delay) bool {
		return delay.Length == 0 && delay.Until <= max(d.Machine.View().At, d.Clock.Now().UnixMilli())
	}
	expire(ctx, d, new(deadline.Tracker[kv.Delay]), "lock delays", func(v *state.View, w *mvcc.Watch) iter.Seq2[kv.Delay, time.Duration] {
		return func(yield func(kv.Delay, time.Duration) bool) {
			for delay := range v.KV.Delays(w) {
				length := delay.Length
				if length == 0 {
					length = min(time.Duration(delay.Until-v.At)*time.Millisecond, session.MaxLockDelay)
				}
				if !lapsed(delay) && !yield(delay, length) {
					return
				}
			}
		}
	}, func(delays []kv.Delay) error {
		if delays = slices.DeleteFunc(slices.Clone(delays), lapsed); len(delays) == 0 {
			return nil
		}
		return d.Apply(ctx, &kv.EndDelays{Delays: delays})
	})
}

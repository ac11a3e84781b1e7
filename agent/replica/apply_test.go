package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/auth/enforce"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/state/statetest"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/limit/cache/cachetest"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/wallclock"
	"github.com/muster-sd/muster/internal/wallclock/clocktest"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

const someID = "11111111-2222-4333-8444-555555555555"

// newSecuredLeader returns a leader with default-deny ACLs, the node "n1" and the management
// token "root".
func newSecuredLeader(t *testing.T) *Store {
	s := newLeader(t)
	s.Enforcer = enforce.New(enforce.Config{Caches: cachetest.Pool()})
	for _, cmd := range []any{
		acl.NewInstall(0, nil),
		&acl.Bootstrap{Token: acl.ManagementToken(someID, "root", "", 0)},
		&health.Register{Node: catalog.Node{Name: "n1", Address: "192.0.2.1"}},
	} {
		if err := s.ApplyOwn(t.Context(), mvcc.WriteOptions{}, cmd); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func TestAnonymousCommandsAreNotLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSecuredLeader(t)
		check := func(verb catalog.Verb) any {
			return &health.Transaction{Ops: []health.TxnOp{{Check: &health.CheckOp{Verb: verb, Check: health.Check{Node: "n1", ID: "x", ServiceID: "x"}}}}}
		}
		skip := catalog.Registration{Node: catalog.Node{Name: "n1"}, SkipNodeUpdate: true}
		unnamed := prepared.Query{ID: someID, Session: "x"}
		unnamed.Service.Service = "web"
		// No ACL rule rejects these commands, although the client has no token. None of them may
		// enter the Raft log. The value says whether the client sees a success.
		succeeds := map[any]bool{
			check(catalog.VerbDelete):            true,
			check(catalog.VerbSet):               false,
			&health.Register{Registration: skip}: true,
			&session.Destroy{ID: "x"}:            true,
			&session.Renew{ID: "x"}:              false,
			&prepared.Create{Query: unnamed}:     false,
			&prepared.Update{Query: unnamed}:     false,
			&prepared.Delete{ID: someID}:         false,
			&catalog.SetCoordinates{}:            true,

			&acl.Logout{Accessor: acl.AnonymousAccessor}:                                            false,
			&acl.Bootstrap{Token: acl.ManagementToken(someID, "again", "", 0)}:                      false,
			&health.Register{Registration: skip, Checks: []health.Check{{ID: "x", ServiceID: "x"}}}: false,
		}
		committed := func() uint64 {
			index, err := s.Node.ReadIndex(t.Context(), false)
			if err != nil {
				t.Fatal(err)
			}
			return index
		}
		for _, cmd := range slices.AppendSeq(statetest.Commands(), maps.Keys(succeeds)) {
			entry, err := state.Encode(cmd, 1, mvcc.Origin{})
			if err != nil {
				t.Fatal(err)
			}
			before := committed()
			result, err := s.ApplyEncoded(t.Context(), mvcc.WriteOptions{}, entry, false)
			if committed() != before {
				t.Errorf("%T%+v was logged", cmd, cmd)
			}
			if want, ok := succeeds[cmd]; ok && result.OK != want {
				t.Errorf("%T%+v: got %+v, %v; want OK = %t", cmd, cmd, result, err, want)
			}
		}
		before := committed()
		if _, err := s.Apply(t.Context(), mvcc.WriteOptions{Token: "root"}, &kv.Set{Key: "a"}); err != nil || committed() == before {
			t.Errorf("an authorized write was not logged: %v", err)
		}
	})
}

func TestDeniedQueriesAreNotEvaluated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 2000
		s := newSecuredLeader(t)
		for i := range keys {
			if err := s.ApplyOwn(t.Context(), mvcc.WriteOptions{}, &kv.Set{Key: fmt.Sprint(i)}); err != nil {
				t.Fatal(err)
			}
		}
		tree := &health.Transaction{Ops: []health.TxnOp{{KV: &kv.TxnOp{Verb: kv.VerbGetTree}}}}
		for _, c := range []struct {
			o    mvcc.ReadOptions
			q    any
			code mvcc.Code
		}{
			{mvcc.ReadOptions{}, tree, 0},
			{mvcc.ReadOptions{Index: 1}, tree, 0},
			{mvcc.ReadOptions{AsOf: mvcc.PointInTime{Index: keys}}, tree, 0},
			{mvcc.ReadOptions{Token: "guess"}, &kv.List{}, mvcc.Denied},
		} {
			const runs = 100
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			for range runs {
				if _, _, err := s.Read(t.Context(), c.o, c.q); mvcc.CodeOf(err) != c.code {
					t.Fatalf("%T %+v: %v", c.q, c.o, err)
				}
			}
			runtime.ReadMemStats(&after)
			// The query must be rejected before it is evaluated. An evaluation would allocate at
			// least one pointer per key.
			if bytes := (after.TotalAlloc - before.TotalAlloc) / runs; bytes >= 8*keys {
				t.Errorf("%T %+v allocated %d bytes", c.q, c.o, bytes)
			}
		}
	})
}

func TestPurgeDoesNotRevealHiddenKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, root := newSecuredLeader(t), mvcc.WriteOptions{Token: "root"}
		written, err := s.Apply(t.Context(), root, &kv.Set{Key: "secret", Value: []byte("v")})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Apply(t.Context(), root, &kv.Write{Op: kv.TxnOp{Verb: kv.VerbDelete, Key: "secret"}, Purge: true}); err != nil {
			t.Fatal(err)
		}
		for token, want := range map[string]mvcc.Code{"root": mvcc.Compacted, "": 0} {
			o := mvcc.ReadOptions{Token: token, AsOf: mvcc.PointInTime{Index: written.Index}}
			if _, _, err := s.Read(t.Context(), o, &kv.List{Prefix: "s"}); mvcc.CodeOf(err) != want {
				t.Errorf("token %q: got %v, want code %d", token, err, want)
			}
		}
	})
}

// countingLeader counts the commands that are forwarded to it.
type countingLeader struct {
	Leader
	commands int
}

func (l *countingLeader) ApplyAt(context.Context, string, mvcc.WriteOptions, []byte) (state.Result, error) {
	l.commands++
	return state.Result{OK: true}, nil
}

func TestOwnCommandIsNotForwarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := &countingLeader{}
		s, stop := newFollower(t, leader)
		defer stop()
		if _, err := apply(t.Context(), s, &kv.Set{Key: "a"}); err != nil || leader.commands != 1 {
			t.Fatalf("a client's command was forwarded %d times: %v", leader.commands, err)
		}
		err := s.ApplyOwn(t.Context(), mvcc.WriteOptions{}, &session.Expire{IDs: []string{"x"}})
		if mvcc.CodeOf(err) != mvcc.NoLeader || leader.commands != 1 {
			t.Errorf("an expiry was forwarded %d times: %v", leader.commands-1, err)
		}
	})
}

// yieldingLeader loses leadership when it receives a command, and responds after a delay.
type yieldingLeader struct {
	Leader
	yield func()
	delay time.Duration
}

func (l *yieldingLeader) ApplyAt(ctx context.Context, _ string, _ mvcc.WriteOptions, _ []byte) (state.Result, error) {
	l.yield()
	if !backoff.Sleep(ctx, l.delay) {
		return state.Result{}, context.Cause(ctx)
	}
	return state.Result{OK: true}, nil
}

func TestFormerLeaderHasOneElectionTimeoutToRespond(t *testing.T) {
	for _, c := range []struct {
		multiplier int
		delay      time.Duration
		want       error
	}{
		{1, 400 * time.Millisecond, nil},
		{1, 600 * time.Millisecond, rpc.ErrDeposed},
		{4, 1900 * time.Millisecond, nil},
		{4, 2100 * time.Millisecond, rpc.ErrDeposed},
	} {
		synctest.Test(t, func(t *testing.T) {
			leader := &yieldingLeader{delay: c.delay}
			first, follower, stop := newPair(t, leader, c.multiplier)
			defer stop()
			leader.yield = func() {
				if err := first.Node.Stop(); err != nil {
					t.Fatal(err)
				}
				for {
					changed := follower.Node.Changed()
					if _, known := follower.Node.Leader(); !known {
						return
					}
					<-changed
				}
			}
			if _, err := apply(t.Context(), follower, &kv.Set{Key: "a"}); !errors.Is(err, c.want) {
				t.Errorf("multiplier %d, response after %v: got %v, want %v", c.multiplier, c.delay, err, c.want)
			}
		})
	}
}

// The sender of a forwarded write waits only briefly for a former leader. Other writes wait for the next leader.
func TestWriteAtLeaderThatIsDeposed(t *testing.T) {
	const hold = time.Hour // outlasts depose, which waits for testHold
	for _, forwarded := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := newLeader(t)
			s.Hold = hold
			command, err := state.Encode(&kv.Set{Key: "a"}, time.Now().UnixMilli(), mvcc.Origin{})
			if err != nil {
				t.Fatal(err)
			}
			want := time.Now().Add(hold)
			s.Clock = clocktest.Of(func() time.Time { // called after the leadership check
				s.Clock, s.Hold = wallclock.Clock{}, testHold
				depose(t, s)
				if forwarded {
					want = time.Now()
				}
				return time.Now()
			})
			_, err = s.ApplyEncoded(t.Context(), mvcc.WriteOptions{}, command, forwarded)
			if late := time.Since(want); mvcc.CodeOf(err) != mvcc.NoLeader || late != 0 {
				t.Errorf("forwarded %t: got %v, %v from the expected time; want no leader", forwarded, err, late)
			}
		})
	}
}

// The store reads the clock once to encode a command, and once to propose it. The test deposes the
// leader from within the clock function, and so can do it either before or after the leadership
// check.
func TestOwnCommandIsNotRetried(t *testing.T) {
	for _, deposeAt := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			s := newLeader(t)
			var deposed time.Time
			calls := 0
			s.Clock = clocktest.Of(func() time.Time {
				if calls++; calls == deposeAt {
					depose(t, s)
					deposed = time.Now()
				}
				return time.Now()
			})
			err := s.ApplyOwn(t.Context(), mvcc.WriteOptions{}, &session.Expire{IDs: []string{"x"}})
			if waited := time.Since(deposed); mvcc.CodeOf(err) != mvcc.NoLeader || waited != 0 {
				t.Errorf("deposed at step %d: got %v after %v, want an immediate failure", deposeAt, err, waited)
			}
		})
	}
}

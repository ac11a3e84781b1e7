package replica

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/mvcc"
)

func drainOfNode(node string, cas *uint64) *health.SetDrain {
	return &health.SetDrain{Target: health.DrainTarget{Node: node}, Force: true, CAS: cas}
}

// abandonWrite returns while the leader is still storing cmd for a caller that has given up.
func abandonWrite(t *testing.T, s *Store, cmd any) attempt.Attempt {
	t.Helper()
	a := attempt.First(attempt.Ordinary)
	*a.After = s.Position()
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(time.Millisecond, cancel)
	if _, err := s.Apply(ctx, mvcc.WriteOptions{Attempt: a}, cmd); mvcc.CodeOf(err) != mvcc.Timeout {
		t.Fatalf("got %v, want an unknown outcome", err)
	}
	return a
}

func TestConditionSeesWritesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowLeader(t)
		go apply(t.Context(), s, drainOfNode("awaited", nil))
		synctest.Wait()
		if _, err := apply(t.Context(), s, drainOfNode("awaited", new(uint64))); mvcc.CodeOf(err) != mvcc.Mismatch {
			t.Errorf("after a write whose caller waits: got %v, want a mismatch", err)
		}
		abandonWrite(t, s, drainOfNode("abandoned", nil))
		if _, err := apply(t.Context(), s, drainOfNode("abandoned", new(uint64))); mvcc.CodeOf(err) != mvcc.Mismatch {
			t.Errorf("after a write whose caller has given up: got %v, want a mismatch", err)
		}
	})
}

func TestRepeatedConditionalWriteDoesNotConflictWithItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowLeader(t)
		a := abandonWrite(t, s, drainOfNode("n1", new(uint64)))
		a.Repeat = true
		if result, err := s.Apply(t.Context(), mvcc.WriteOptions{Attempt: a}, drainOfNode("n1", new(uint64))); err != nil || !result.OK {
			t.Errorf("got %+v and %v, want the result of the first attempt", result, err)
		}
	})
}

func TestWaitForAScopeIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowLeader(t)
		s.scopes[state.DrainScope].TryAcquire(1) // as a write without a condition does
		if _, err := apply(t.Context(), s, drainOfNode("n1", nil)); err != nil {
			t.Errorf("a write without a condition: %v", err)
		}
		began := time.Now()
		if _, err := apply(t.Context(), s, drainOfNode("n2", new(uint64))); mvcc.CodeOf(err) != mvcc.RetryLater || time.Since(began) != consensus.QueueTimeout {
			t.Errorf("got %v after %v, want to be told to retry after %v", err, time.Since(began), consensus.QueueTimeout)
		}
	})
}

func TestPlainWriteOutwaitsASlowConditionalWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowLeader(t)
		s.scopes[state.DrainScope].TryAcquire(wholeScope) // as a write with a condition does
		time.AfterFunc(2*consensus.QueueTimeout, func() { s.scopes[state.DrainScope].Release(wholeScope) })
		if _, err := apply(t.Context(), s, drainOfNode("n1", nil)); err != nil {
			t.Error(err)
		}
	})
}

func TestRevocationDoesNotWaitForAConditionalWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowLeader(t)
		const accessor = "11111111-2222-4333-8444-000000000050"
		if _, err := apply(t.Context(), s, &acl.SetToken{Create: true, Token: acl.Token{Accessor: accessor, Secret: "secret"}}); err != nil {
			t.Fatal(err)
		}
		s.scopes[state.ACLScope].TryAcquire(wholeScope)
		if _, err := apply(t.Context(), s, &acl.DeleteToken{Accessor: accessor}); err != nil {
			t.Error(err)
		}
		if token, _ := s.Machine.View().ACL.Token(&acl.TokenQuery{Accessor: accessor}, nil); token != nil {
			t.Error("the token still exists")
		}
	})
}

package replica

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/consensus/consensustest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// newSlowLeader returns a single server that takes 200 ms to append to its log.
func newSlowLeader(t *testing.T) *Store {
	dropMetrics(t)
	var delay atomic.Int64
	machine := state.NewMachine()
	node, err := consensustest.Open(consensus.Config{
		ID: "a", FSM: machine, Stream: &nobody{closed: make(chan struct{})},
		Faults: consensus.Faults{Log: func() error { time.Sleep(time.Duration(delay.Load())); return nil }},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Stop() })
	s := newAlone(Config{ID: "a", Machine: machine, Node: node, Hold: testHold})
	if _, err := node.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	if _, err := apply(t.Context(), s, &state.RecordProtocol{Version: state.ProtocolVersion}); err != nil {
		t.Fatal(err)
	}
	delay.Store(int64(200 * time.Millisecond))
	return s
}

// withOverdueWrite runs a test while the leader stores the key "k" for a caller that has given up.
func withOverdueWrite(t *testing.T, test func(*testing.T, *Store, attempt.Attempt)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowLeader(t)
		a := attempt.First(attempt.Ordinary)
		*a.After = s.Position()
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		if _, err := s.Apply(ctx, mvcc.WriteOptions{Attempt: a}, &kv.Set{Key: "k"}); mvcc.CodeOf(err) != mvcc.Timeout {
			t.Fatalf("got %v, want an unknown outcome", err)
		}
		test(t, s, a)
	})
}

func TestDryRunSeesOverdueWrites(t *testing.T) {
	withOverdueWrite(t, func(t *testing.T, s *Store, _ attempt.Attempt) {
		if _, changes, err := s.dryRun(t.Context(), &kv.Delete{Key: "k"}); !changes {
			t.Errorf("the deletion would be acknowledged without a log entry, and then undone (error: %v)", err)
		}
	})
}

func TestRepetitionWaitsForItsFirstAttempt(t *testing.T) {
	withOverdueWrite(t, func(t *testing.T, s *Store, a attempt.Attempt) {
		a.Repeat = true
		result, err := s.Apply(t.Context(), mvcc.WriteOptions{Attempt: a}, &kv.Set{Key: "k"})
		if e, _ := now(t, s, "k"); err != nil || result.Index != e.CreateIndex {
			t.Errorf("got %+v and %v, want the result of the entry that created %+v", result, err, e)
		}
	})
}

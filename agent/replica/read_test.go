package replica

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/consensus/consensustest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// A consistent read must contact a quorum even while the leader's lease is valid. The lease depends
// on clocks, so it suffices only for the default mode.
func TestConsistentReadNeedsAQuorumDuringTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second, stop := newPair(t, nil, 1)
		defer stop()
		synctest.Wait()
		nonce, _ := second.Node.Uninitialized()
		if err := errors.Join(second.Node.Admit(nonce), first.Node.AddVoter(t.Context(), "b")); err != nil {
			t.Fatal(err)
		}
		set(t, first, "a", "1")
		if err := errors.Join(first.Node.Verify(t.Context()), second.Node.Stop()); err != nil {
			t.Fatal(err)
		}
		read(t.Context(), first, mvcc.ReadOptions{}, "a").is(t, "1", 0)
		if e, _, err := readKey(t.Context(), first, mvcc.ReadOptions{Mode: mvcc.Consistent}, &kv.Get{Key: "a"}); mvcc.CodeOf(err) != mvcc.NoLeader {
			t.Errorf("got %+v, %v without a quorum", e, err)
		}
	})
}

func TestReadReportsTheLastErrorThatWasNoTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errs := make(chan error, 2)
		errs <- notReady("first")
		errs <- notReady("last")
		follower, stop := newFollower(t, answering(func(ctx context.Context) (uint64, error) {
			select {
			case err := <-errs:
				return 0, err
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		}))
		defer stop()
		if _, _, err := follower.View(t.Context(), mvcc.ReadOptions{}); err == nil || err.Error() != notReady("last").Error() {
			t.Errorf("got %v", err)
		}
	})
}

// slowMachine takes a second to apply each batch of entries.
type slowMachine struct{ *state.Machine }

func (m slowMachine) ApplyBatch(entries []*raft.Log) []any {
	time.Sleep(time.Second)
	return m.Machine.ApplyBatch(entries)
}

// A read on the leader must wait until the leader has applied all committed writes, because a
// follower may already have served one of them.
func TestLeaderReadWaitsForCommittedWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dropMetrics(t)
		machine := state.NewMachine()
		node, err := consensustest.Open(consensus.Config{ID: "a", FSM: slowMachine{machine}, Stream: memnet.New(1, 0).Peer("a"), Multiplier: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer node.Stop()
		_, err = node.Bootstrap()
		if err := errors.Join(err, node.WaitLeader(t.Context())); err != nil {
			t.Fatal(err)
		}
		s := newAlone(Config{ID: "a", Machine: machine, Node: node, Hold: testHold})
		set(t, s, "a", "old")
		go func() { _, _ = apply(t.Context(), s, &kv.Set{Key: "a", Value: []byte("new")}) }() // the read checks the result
		time.Sleep(time.Second / 2)
		read(t.Context(), s, mvcc.ReadOptions{}, "a").is(t, "new", time.Second/2)
	})
}

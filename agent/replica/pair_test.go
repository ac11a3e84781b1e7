package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/consensus/consensustest"
	"github.com/muster-sd/muster/agent/state"
)

// newFollower returns the store of a follower whose calls to the leader go to the given fake. The
// test must call stop before its synctest bubble ends.
func newFollower(t *testing.T, leader Leader) (follower *Store, stop func()) {
	t.Helper()
	_, follower, stop = newPair(t, leader, 1)
	return follower, stop
}

// newPair is like newFollower with a Raft multiplier, and also returns the leader's store.
func newPair(t *testing.T, leader Leader, multiplier int) (first, follower *Store, stop func()) {
	t.Helper()
	dropMetrics(t)
	net := memnet.New(1, 0)
	var both []*Store
	for _, id := range []string{"a", "b"} {
		machine := state.NewMachine()
		node, err := consensustest.Open(consensus.Config{ID: id, FSM: machine, Stream: net.Peer(id), Multiplier: multiplier})
		if err != nil {
			t.Fatal(err)
		}
		both = append(both, newAlone(Config{ID: id, Machine: machine, Node: node, Leader: leader, Hold: testHold}))
	}
	if _, err := both[0].Node.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	if err := both[0].Node.WaitLeader(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := both[0].Node.AddNonvoter(t.Context(), "b"); err != nil {
		t.Fatal(err)
	}
	if err := both[1].Node.WaitLeader(t.Context()); err != nil {
		t.Fatal(err)
	}
	return both[0], both[1], func() {
		for _, s := range both {
			if err := s.Node.Stop(); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(2 * time.Minute) // in virtual time; lets pending dials and requests end
		synctest.Wait()
	}
}

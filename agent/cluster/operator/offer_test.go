package operator

import (
	"encoding/binary"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/consensus/consensustest"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/replica/replicatest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// A leader must not send its state if the entry that the request waited for shows that the leader
// itself has diverged.
func TestDivergedLeaderOffersNoState(t *testing.T) {
	dropMetrics(t)
	synctest.Test(t, func(t *testing.T) {
		machine := state.NewMachine()
		node, err := consensustest.Open(consensus.Config{ID: "a", FSM: machine, Stream: memnet.New(1, 0).Peer("a"), Multiplier: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer node.Stop()
		store := replicatest.New(replica.Config{ID: "a", Machine: machine, Node: node, Hold: testHold})
		_, err = node.Bootstrap()
		if err := errors.Join(err, node.WaitLeader(t.Context()), store.ApplyOwn(t.Context(), mvcc.WriteOptions{}, &kv.Set{Key: "key"})); err != nil {
			t.Fatal(err)
		}
		check, offered := machine.Check(), make(chan error)
		go func() {
			body := binary.BigEndian.AppendUint64(nil, check.Index+1)
			offered <- (&Server{Replica: store, Versions: namedByID{}}).ServeState(t.Context(), new(rpc.QueryRequest), body, func(rpc.Reply) error { return nil })
		}()
		synctest.Wait()
		check.Hash = state.NewMachine().View().Hash()
		_ = store.ApplyOwn(t.Context(), mvcc.WriteOptions{}, check)
		if err := <-offered; mvcc.CodeOf(err) != mvcc.NotReady || machine.Mismatch() == nil {
			t.Errorf("got %v with the mismatch %v", err, machine.Mismatch())
		}
	})
}

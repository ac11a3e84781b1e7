package agent

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/consensus/consensustest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// A server can have a leader again before its recovery monitor is built. The monitor must still
// learn of the outage before the start.
func TestLastKnownLeaderIgnoresNewEntries(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var want time.Time
		for range 2 {
			machine := state.NewMachine()
			node, err := consensustest.Open(consensus.Config{ID: "a", Dir: dir, FSM: machine, Stream: memnet.New(1, 0).Peer("a")})
			if err != nil {
				t.Fatal(err)
			}
			_, bootstrapErr := node.Bootstrap()
			err = errors.Join(bootstrapErr, node.WaitLeader(t.Context()))
			entry, encodeErr := state.Encode(&kv.Set{Key: "key"}, time.Now().UnixMilli(), mvcc.Origin{})
			_, applyErr := node.Apply(t.Context(), entry, consensus.ApplyOptions{})
			if got := lastKnownLeader(new(process), nil, &gossipLayer{machine: machine}, &raftLayer{node: node}, ""); !got.Equal(want) {
				t.Errorf("got %v, want %v", got, want)
			}
			want = time.Now()
			if err := errors.Join(err, encodeErr, applyErr, node.Stop()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Hour)
		}
	})
}

package state

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/znode"
)

type replacementCounter int

func (*replacementCounter) Changed(*znode.Table, []znode.Event) {}
func (n *replacementCounter) Replaced(*znode.Table)             { *n++ }

// The observer must be told when a snapshot replaces the tree. A snapshot produces no events, so
// ZooKeeper watches would miss its changes unless their connections are closed.
func TestObserverLearnsOfAnInstalledSnapshot(t *testing.T) {
	leader, follower, replaced := NewMachine(), NewMachine(), replacementCounter(0)
	follower.ObserveZnodes(&replaced)
	mustSubmit(t, leader, &kv.Set{Key: "key"})
	var snapshot bytes.Buffer
	if err := errors.Join(WriteSnapshot(&snapshot, leader.View()), follower.Restore(io.NopCloser(&snapshot))); err != nil || replaced != 2 {
		t.Errorf("the tree was replaced %d times, including the first: %v", replaced, err)
	}
}

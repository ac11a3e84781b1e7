package zookeeper

import (
	"testing"

	"github.com/muster-sd/muster/kv/znode"
)

func TestRestoredWatchTriggersOnlyForUnseenChanges(t *testing.T) {
	n := &znode.Node{Mzxid: 5, Pzxid: 6}
	for seen, want := range map[int64][2]znode.EventType{
		4: {znode.DataChanged, znode.ChildrenChanged},
		5: {0, znode.ChildrenChanged},
		6: {},
	} {
		if got := [2]znode.EventType{missedData(n, seen), missedChildren(n, seen)}; got != want {
			t.Errorf("after zxid %d: got %v, want %v", seen, got, want)
		}
	}
}

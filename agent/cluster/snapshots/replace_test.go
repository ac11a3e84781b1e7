package snapshots

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestHasShortNumbers(t *testing.T) {
	view := func(cluster byte, index uint64) *state.View {
		m := state.NewMachine()
		for i, cmd := range []any{&state.Begin{Cluster: state.ClusterID{cluster}}, &state.RaiseIndex{Floor: index}} {
			entry, err := state.Encode(cmd, 1, mvcc.Origin{})
			if err != nil {
				t.Fatal(err)
			}
			m.Apply(&raft.Log{Index: uint64(i + 1), Data: entry})
		}
		return m.View()
	}
	const short, long = 100, 1e15
	for _, c := range []struct {
		name              string
		marked            bool
		snapshot, current *state.View
		want              bool
	}{
		{"its own snapshot from an earlier release", false, view(1, short), view(1, short), true},
		{"its own snapshot from before it was recovered", false, view(1, short), view(1, short).RecoveringAt(1, time.Now()), true},
		{"another cluster's snapshot from an earlier release", false, view(2, short), view(1, short), false},
		{"another cluster's snapshot", true, view(2, short), view(1, short), true},
		{"neither has a cluster ID", false, state.NewMachine().View(), state.NewMachine().View(), false},
		{"the cluster has long numbers", true, view(1, short), view(1, long), false},
		{"the snapshot has long numbers", true, view(1, long), view(1, short), false},
	} {
		if got := hasShortNumbers(state.SnapshotFileMeta{ShortNumbers: c.marked}, c.snapshot, c.current); got != c.want {
			t.Errorf("%s: got %t", c.name, got)
		}
	}
}

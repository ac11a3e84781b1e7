package snapshots

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestAdmitVersion(t *testing.T) {
	entry, err := state.Encode(&bridge.Set{}, 1, mvcc.Origin{})
	if err != nil {
		t.Fatal(err)
	}
	m := state.NewMachine()
	old := m.View()
	m.Apply(&raft.Log{Index: 1, Data: entry})
	behind := func(version int) error { return fmt.Errorf("n2 lacks version %d", version) }
	for _, test := range []struct {
		snapshot, current *state.View
		want              string
	}{
		{old, old, "<nil>"},
		{m.View(), m.View(), "<nil>"},
		{m.View(), old, "cannot restore a snapshot with Bridge data: n2 lacks version 6"},
	} {
		if got := fmt.Sprint(admitVersion(test.snapshot, test.current, behind)); got != test.want {
			t.Errorf("got %s, want %s", got, test.want)
		}
	}
}

package consumers

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/replica/replicatest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// TestWaitDoesNotRebuildAnUnchangedService counts allocations, because building the result of a
// service allocates for each instance.
func TestWaitDoesNotRebuildAnUnchangedService(t *testing.T) {
	const instances = 1000
	m, index := state.NewMachine(), uint64(0)
	apply := func(cmd any) {
		entry, err := state.Encode(cmd, 1, mvcc.Origin{})
		if err != nil {
			t.Fatal(err)
		}
		index++
		result := m.Apply(&raft.Log{Index: index, Data: entry}).(state.Result)
		if _, err := result.Split(); err != nil {
			t.Fatal(err)
		}
	}
	for i := range instances {
		apply(&health.Register{
			Node: catalog.Node{Name: fmt.Sprint("app-", i)}, Service: &catalog.Service{ID: "web", Name: "web"},
			Checks: []health.Check{{ID: "host", Status: health.Passing}, {ID: "http", ServiceID: "web", Status: health.Passing}},
		})
	}
	s := &survey{
		Surveyor: &Surveyor{Replica: replicatest.New(replica.Config{})},
		request:  consumer.Request{Service: "web", Node: "app-1"},
	}
	round := func() { s.update(m.View(), mvcc.Meta{}) }

	if allocations := testing.AllocsPerRun(5, round); allocations > instances/10 {
		t.Errorf("a round allocates %v times for an unchanged service with %d instances", allocations, instances)
	}
	if len(s.service.available) != 1 {
		t.Fatalf("before the drain, the available instances are %v, want one", s.service.available)
	}

	apply(&health.SetDrain{Target: health.DrainTarget{Node: "app-1"}})
	if round(); len(s.service.available) != 0 || s.service.target.Index != index {
		t.Errorf("after the drain at index %d, the service is %+v", index, s.service)
	}
}

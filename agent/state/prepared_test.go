package state

import (
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// TestWhoFollowsAQueryHearsOfChanges checks that the index of a prepared query's result rises with
// every change that affects the result, and with no other change. Agents rely on that index when
// they cache the result for DNS.
func TestWhoFollowsAQueryHearsOfChanges(t *testing.T) {
	m := NewMachine()
	index := uint64(0)
	apply := func(cmd any) {
		t.Helper()
		index++
		if r := m.Apply(entry(t, index, cmd)).(Result); r.Err != nil {
			t.Fatalf("%T: %v", cmd, r.Err)
		}
	}
	query := prepared.Query{ID: "q", Name: "x", Service: prepared.Service{Service: "web", Near: "_ip"}}
	apply(node("n1", "10.0.0.1"))
	apply(&prepared.Create{Query: query})
	query.Service.OnlyPassing = true
	for _, c := range []struct {
		what  string
		cmd   any
		moves bool
	}{
		{"a key", &kv.Set{Key: "k"}, false},
		{"the first instance", on(node("n1", ""), &catalog.Service{ID: "web", Name: "web"}), true},
		{"its check", on(node("n1", ""), nil, health.Check{ID: "up", ServiceID: "web", Status: health.Critical}), true},
		{"where nodes are", &catalog.SetCoordinates{Coordinates: []catalog.Coordinate{{Node: "n1", Height: 1}}}, true},
		{"the node with an address", node("n2", "10.0.0.2"), true},
		{"the query", &prepared.Update{Query: query}, true},
		{"its end", &prepared.Delete{ID: "q"}, true},
	} {
		w := &mvcc.Watch{}
		ask := &prepared.Execute{Name: "X", Address: "10.0.0.2"}
		before, err := m.View().Query(ask, w)
		if err != nil {
			t.Fatal(err)
		}
		apply(c.cmd)
		after, err := m.View().Query(ask, nil)
		if moved := after.Index > before.Index; err != nil || moved != c.moves || moved && after.Index != index {
			t.Errorf("%s: the index went from %d to %d, %v, want a change: %v", c.what, before.Index, after.Index, err, c.moves)
		}
		if c.moves && !w.Wait(t.Context(), nil) {
			t.Errorf("%s wakes nobody", c.what)
		}
		w.Reset()
	}
}

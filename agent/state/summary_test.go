package state

import (
	"math/rand/v2"
	"testing"

	"github.com/muster-sd/muster/health"
)

// The summary is computed directly from stored rows, so this test checks that it agrees with the
// health entries that clients get.
func TestSummaryAgreesWithDistribute(t *testing.T) {
	for seed := range uint64(10) {
		r, l := rand.New(rand.NewPCG(seed, 1)), begunCluster(t, 1)
		for step := range 100 {
			l.do(randomDrainCommand(r))
			v, onNode := l.View(), map[string]int{}
			summary := v.Health.Summarize(v.Catalog, v.Health.Tally(v.Catalog, nil), unfiltered, unfiltered)
			for _, s := range summary.Services {
				entries, _ := v.Health.Service(v.Catalog, &health.ServiceQuery{Service: s.Name}, nil)
				canaries := 0
				for i := range entries {
					if entries[i].FailOpen = false; entries[i].Canary() {
						canaries++
					}
				}
				available := health.Available(entries, health.Caller{})
				for _, e := range available {
					onNode[e.Node.Name]++
				}
				if s.Available() != len(available) || s.Canaries != canaries {
					t.Fatalf("seed %d, step %d: got %+v, want %d available and %d canaries", seed, step, s, len(available), canaries)
				}
			}
			for _, n := range summary.Nodes {
				if n.Available() != onNode[n.Name] {
					t.Fatalf("seed %d, step %d: got %+v, want %d available", seed, step, n, onNode[n.Name])
				}
			}
		}
	}
}

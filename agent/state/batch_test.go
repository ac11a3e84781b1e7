package state

import (
	"math/rand/v2"
	"reflect"
	"testing"
)

// TestExpectedEntriesComeToTheSame replays a log in batches with shared transactions (see
// [Machine.Expect]). The results, hashes and views must equal those from applying the entries one
// at a time.
func TestExpectedEntriesComeToTheSame(t *testing.T) {
	for seed := range uint64(20) {
		logs := randomLog(t, seed, 300)
		one, joined := NewMachine(), NewMachine()
		joined.Expect(MaxHistoryChanges + 250) // only the last 50 entries enter the history
		r := rand.New(rand.NewPCG(seed, 5))
		for len(logs) > 0 {
			n := min(1+r.IntN(64), len(logs))
			results := joined.ApplyBatch(logs[:n])
			for i, l := range logs[:n] {
				if want := one.Apply(l); !reflect.DeepEqual(results[i], want) {
					t.Fatalf("seed %d: entry %d comes to %+v, want %+v", seed, l.Index, results[i], want)
				}
				got, _ := joined.hashes.at(l.Index)
				if want := one.View().Hash(); got != want {
					t.Fatalf("seed %d: the hash at %d is %s, want %s", seed, l.Index, got, want)
				}
			}
			mustEqual(t, "joined", joined.View(), one.View())
			if t.Failed() {
				t.Fatalf("seed %d, after entry %d", seed, logs[n-1].Index)
			}
			logs = logs[n:]
		}
		if oldest := joined.History().Oldest(); oldest == 0 || oldest > 250 {
			t.Errorf("seed %d: the history begins at %d, and could at 250", seed, oldest)
		}
		steps, err := joined.History().Since(250)
		all, err2 := one.History().Since(250)
		if err != nil || err2 != nil || len(steps) != len(all) {
			t.Errorf("seed %d: %d steps since 250, want %d: %v, %v", seed, len(steps), len(all), err, err2)
		}
	}
}

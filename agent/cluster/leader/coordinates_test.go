package leader

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// Coordinates are stored when they are new or have moved, and small moves are stored later.
func TestCoordinatesAreWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for _, name := range []string{"n1", "n2", "n3"} {
			w.do(&health.Register{Node: catalog.Node{Name: name, Address: "10.0.0.1"}})
		}
		var mu sync.Mutex // guards found
		found := map[string]float64{}
		d := w.deps()
		w.coordinates = func() []catalog.Coordinate {
			mu.Lock()
			defer mu.Unlock()
			var out []catalog.Coordinate
			for name, x := range found {
				out = append(out, catalog.Coordinate{Node: name, Vec: [catalog.Dimensions]float64{x}, Error: 1})
			}
			return out
		}
		go d.writeCoordinates(t.Context())
		for i, step := range []struct {
			change func()
			after  time.Duration
			want   int // the expected number of coordinates written
		}{
			{func() { found["n1"], found["n2"], found["n3"], found["nobody"] = 0.01, 0.02, 0, 1 }, time.Minute, 2},
			{func() {}, time.Hour, 0},
			{func() { found["n1"] = 0.012 }, CoordinateInterval, 1},
			{func() { found["n1"], found["n2"] = 0.0125, 0.02001 }, smallMoveRounds * CoordinateInterval, 1},
			{func() { found["n3"] = -0.01 }, CoordinateInterval, 1},
		} {
			mu.Lock()
			step.change()
			mu.Unlock()
			time.Sleep(step.after)
			synctest.Wait()
			written := 0
			for _, cmd := range w.took() {
				written += len(cmd.(*catalog.SetCoordinates).Coordinates)
			}
			if written != step.want {
				t.Errorf("step %d: %d coordinates are written, want %d", i, written, step.want)
			}
		}
	})
}

func TestCoordinateOfOnlyNodeIsStoredOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.do(&health.Register{Node: catalog.Node{Name: "n1", Address: "10.0.0.1"}})
		d := w.deps()
		w.coordinates = func() []catalog.Coordinate { return []catalog.Coordinate{{Node: "n1", Error: 1.5}} }
		go d.writeCoordinates(t.Context())
		time.Sleep(time.Hour)
		synctest.Wait()
		if got := w.took(); len(got) != 1 {
			t.Errorf("got %d commands, want 1", len(got))
		}
	})
}

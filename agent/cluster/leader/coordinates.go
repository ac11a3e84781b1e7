package leader

import (
	"context"
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog"
)

// The leader stores a node's network coordinate again once it has moved by farMove, in seconds of
// round-trip time. Measurements always fluctuate a little, so a move of at least smallMove is
// stored only once in smallMoveRounds rounds.
const (
	farMove         = 1e-3
	smallMove       = 1e-4
	smallMoveRounds = 20
)

// writeCoordinates periodically stores the nodes' network coordinates in the catalog.
func (d *Deps) writeCoordinates(ctx context.Context) {
	if d.DisableCoordinates {
		return
	}
	next := time.NewTimer(firstCoordinates)
	defer next.Stop()
	for round := 1; ; round++ {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
			next.Reset(CoordinateInterval)
		}
		least := farMove
		if round%smallMoveRounds == 0 {
			least = smallMove
		}
		moved := d.movedBy(least)
		if len(moved) == 0 && round > 1 { // not in the first round: other nodes may be about to join
			moved = d.loneCoordinate()
		}
		if err := d.applyCoordinates(ctx, moved); err != nil && ctx.Err() == nil {
			d.Logger.Warn("cannot store network coordinates", "error", err)
		}
	}
}

// applyCoordinates stores coordinates, in commands of at most maxCoordinates each.
func (d *Deps) applyCoordinates(ctx context.Context, moved []catalog.Coordinate) error {
	for part := range slices.Chunk(moved, maxCoordinates) {
		if err := d.Apply(ctx, &catalog.SetCoordinates{Coordinates: part}); err != nil {
			return err
		}
	}
	return nil
}

// movedBy returns the coordinates of registered nodes that the catalog lacks, or that differ from
// the stored ones by least or more. It skips coordinates at the origin, which only mean that the
// node has measured nothing yet.
func (d *Deps) movedBy(least float64) []catalog.Coordinate {
	view := d.Machine.View().Catalog
	return slices.DeleteFunc(d.Pool.Coordinates(), func(c catalog.Coordinate) bool {
		if c.Vec == [catalog.Dimensions]float64{} || (&catalog.SetCoordinates{Coordinates: []catalog.Coordinate{c}}).Validate() != nil {
			return true
		}
		if n, _ := view.Node(&catalog.NodeQuery{Name: c.Node}, nil); n == nil {
			return true
		}
		old, _ := view.Coordinates(&catalog.Coordinates{Node: c.Node}, nil)
		return len(old) > 0 && old[0].Moved(&c) < least
	})
}

// loneCoordinate returns the coordinate of a cluster's only member if the catalog lacks it. That
// node has no peer to measure, so it never leaves the origin.
func (d *Deps) loneCoordinate() []catalog.Coordinate {
	all, view := d.Pool.Coordinates(), d.Machine.View().Catalog
	if len(all) != 1 {
		return nil
	}
	node, _ := view.Node(&catalog.NodeQuery{Name: all[0].Node}, nil)
	if stored, _ := view.Coordinates(&catalog.Coordinates{Node: all[0].Node}, nil); node == nil || len(stored) > 0 {
		return nil
	}
	return all
}

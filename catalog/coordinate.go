package catalog

import (
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/muster-sd/muster/kv/mvcc"
)

// markCoordinates is the name of the mark that changes with every coordinate.
const markCoordinates = "coordinates"

// Dimensions is how many numbers a place in the network has.
const Dimensions = 8

// Coordinate is where a node stands in the network: the distance of two nodes estimates
// the round trip between them (Dabek et al., Vivaldi, 2004). Times are in seconds.
type Coordinate struct {
	Node string `codec:"Node"`
	// Vec is a place in Euclidean space, and Height the way from there to the node.
	Vec    [Dimensions]float64 `codec:"Vec"`
	Height float64             `codec:"Height"`
	// Adjustment is added to the distance to every other node.
	Adjustment float64 `codec:"Adjustment"`
	// Error is how wrong the coordinate may be, from 0 to 1.5.
	Error       float64 `codec:"Error"`
	ModifyIndex uint64  `codec:"ModifyIndex"`
}

// SetCoordinates writes where nodes stand. Those of nodes that do not exist are dropped.
type SetCoordinates struct {
	Coordinates []Coordinate `codec:"Coordinates"`
}

// Coordinates asks for the coordinate of a node, or for all if it is empty. The answer is
// an []*[Coordinate], ordered by node.
type Coordinates struct {
	Node string `codec:"Node"`
	// Among limits the list to some nodes; see [CoordinatesAmong]. Servers before 0.6 ignore it.
	Among string `codec:"Among,omitempty"`
}

// CoordinatesAmong returns a query for at least the coordinates of some nodes.
func CoordinatesAmong(nodes []string) *Coordinates {
	return &Coordinates{Among: strings.Join(nodes, "\x00")} // a string keeps the type comparable
}

func (t Table) coordinatesAmong(nodes string) []*Coordinate {
	found := map[*Coordinate]bool{}
	for node := range strings.SplitSeq(fold(nodes), "\x00") {
		if c, ok := t.coordinates.Get(node, nil); ok {
			found[c] = true
		}
	}
	return slices.SortedFunc(maps.Keys(found), func(a, b *Coordinate) int { return strings.Compare(fold(a.Node), fold(b.Node)) })
}

// Coordinates answers a [Coordinates].
func (t Table) Coordinates(q *Coordinates, w *mvcc.Watch) ([]*Coordinate, uint64) {
	out := []*Coordinate{}
	if q.Node != "" {
		if c, ok := t.coordinates.Get(fold(q.Node), w); ok {
			return append(out, c), c.ModifyIndex
		}
		return out, max(t.mark(markCoordinates, nil), 1)
	}
	if q.Among != "" {
		return append(out, t.coordinatesAmong(q.Among)...), t.CoordinatesIndex(w)
	}
	for _, c := range t.coordinates.Prefix("", nil) {
		out = append(out, c)
	}
	return out, t.CoordinatesIndex(w)
}

// CoordinatesIndex is the index of all coordinates.
func (t Table) CoordinatesIndex(w *mvcc.Watch) uint64 { return max(t.mark(markCoordinates, w), 1) }

// SetCoordinate writes where a node stands. An equal one changes nothing.
func (x *Txn) SetCoordinate(c Coordinate) {
	n := x.Node(c.Node)
	if n == nil {
		return
	}
	c.Node = n.Name
	if old, ok := x.coordinates.Get(fold(c.Node)); ok {
		c.ModifyIndex = old.ModifyIndex
		if *old == c {
			return
		}
	}
	c.ModifyIndex = x.index
	x.coordinates.Set(fold(c.Node), &c)
	x.touch(markCoordinates)
}

// Distance estimates the round trip between two nodes in seconds.
func (c *Coordinate) Distance(o *Coordinate) float64 {
	raw := c.apart(o) + c.Height + o.Height
	if adjusted := raw + c.Adjustment + o.Adjustment; adjusted > 0 {
		return adjusted
	}
	return raw
}

// Moved returns by how much distances to other nodes may differ in seconds if o counts
// instead of c.
func (c *Coordinate) Moved(o *Coordinate) float64 {
	return c.apart(o) + math.Abs(c.Height-o.Height) + math.Abs(c.Adjustment-o.Adjustment)
}

func (c *Coordinate) apart(o *Coordinate) float64 {
	sum := 0.0
	for i := range c.Vec {
		sum += (c.Vec[i] - o.Vec[i]) * (c.Vec[i] - o.Vec[i])
	}
	return math.Sqrt(sum)
}

// Check refuses numbers that are none. Clients know the text.
func (s *SetCoordinates) Check() error {
	for i := range s.Coordinates {
		if d := s.Coordinates[i].Moved(&Coordinate{Height: s.Coordinates[i].Error}); math.IsNaN(d) || math.IsInf(d, 0) {
			return &mvcc.Error{Code: mvcc.Invalid, Text: "invalid coordinate"}
		}
	}
	return nil
}

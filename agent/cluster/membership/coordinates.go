package membership

import "github.com/muster-sd/muster/catalog"

// Coordinates returns the network coordinates of this agent and of the live members, converted to
// the catalog's type.
func (m *Members) Coordinates() []catalog.Coordinate {
	var out []catalog.Coordinate
	for name, at := range m.Pool.Coordinates() {
		c := catalog.Coordinate{Node: name, Height: at.Height, Adjustment: at.Adjustment, Error: at.Error}
		copy(c.Vec[:], at.Vec)
		out = append(out, c)
	}
	return out
}

package gossip

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/hashicorp/serf/coordinate"
)

// Coordinate is where a member stands in the network. The distance of two estimates the
// round trip between them.
type Coordinate = coordinate.Coordinate

// ackSize is the length of what an ack carries: the incarnation, and a coordinate as its
// place, height, adjustment and error. Older agents send the incarnation alone, and take no
// notice of either if there is more.
const ackSize = 8 + 8*(dimensions+3)

// dimensions is how many numbers the place of a coordinate has.
const dimensions = 8

// coordinates finds out where this member stands, by the round trips of its probes.
type coordinates struct {
	*common
	client *coordinate.Client // has a lock of its own
}

func newCoordinates(c *common) (*coordinates, error) {
	config := coordinate.DefaultConfig()
	config.Dimensionality = dimensions
	client, err := coordinate.NewClient(config)
	return &coordinates{c, client}, err
}

// ackPayload returns what an ack of this member carries.
func (c *coordinates) ackPayload() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, ackSize), c.self.incarnation)
	at := c.client.GetCoordinate()
	for _, f := range append(at.Vec, at.Height, at.Adjustment, at.Error) {
		b = binary.BigEndian.AppendUint64(b, math.Float64bits(f))
	}
	return b
}

// coordinateOfAck reads the coordinate that tell wrote. It is nil if there is none, or none
// that can be.
func coordinateOfAck(b []byte) *Coordinate {
	if len(b) != ackSize {
		return nil
	}
	var f [dimensions + 3]float64
	for i := range f {
		f[i] = math.Float64frombits(binary.BigEndian.Uint64(b[8+8*i:]))
	}
	at := &Coordinate{Vec: f[:dimensions], Height: f[dimensions], Adjustment: f[dimensions+1], Error: f[dimensions+2]}
	if !at.IsValid() {
		return nil
	}
	return at
}

// update takes over where a member stands, and how long an answer of it took.
func (c *coordinates) update(r *record, at *Coordinate, rtt time.Duration) {
	if at == nil {
		return
	}
	r.coordinate = at
	if _, err := c.client.Update(r.name, at, rtt); err != nil {
		c.logger.Debug("ignored an invalid round-trip measurement", "member", r.name, "error", err)
	}
}

// Coordinates returns where this member stands, and by name those that live and said so.
func (p *Pool) Coordinates() map[string]*Coordinate {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	out := map[string]*Coordinate{p.self.name: p.coordinates.client.GetCoordinate()}
	for name, r := range p.table.records {
		if r.coordinate != nil && name != p.self.name && r.status == Alive {
			out[name] = r.coordinate
		}
	}
	return out
}

package gossip

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/hashicorp/serf/coordinate"
)

// Coordinate is a member's network coordinate. The distance between two coordinates estimates the
// round-trip time between the two members.
type Coordinate = coordinate.Coordinate

// ackSize is the length of the payload in the response (ack) to a ping: the random number that
// identifies the sender's process (its incarnation), followed by the vector, height, adjustment and
// error of its coordinate.
const ackSize = 8 + 8*(dimensions+3)

// dimensions is the length of a coordinate's vector.
const dimensions = 8

// coordinates computes this member's network coordinate from the round-trip times of its probes.
// The responses to memberlist's periodic pings carry the coordinates, so they need no extra
// messages. A member pings one other member per second, so the leader, which stores the coordinates
// in the catalog, needs about 17 minutes to learn those of 1,000 members.
type coordinates struct {
	*common
	client *coordinate.Client // safe for concurrent use
}

func newCoordinates(c *common) (*coordinates, error) {
	config := coordinate.DefaultConfig()
	config.Dimensionality = dimensions
	client, err := coordinate.NewClient(config)
	return &coordinates{c, client}, err
}

// ackPayload encodes this member's incarnation and coordinate for an ack. See [ackSize].
func (c *coordinates) ackPayload() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, ackSize), c.self.incarnation)
	at := c.client.GetCoordinate()
	for _, f := range append(at.Vec, at.Height, at.Adjustment, at.Error) {
		b = binary.BigEndian.AppendUint64(b, math.Float64bits(f))
	}
	return b
}

// coordinateOfAck decodes the coordinate in the payload of an ack. It returns nil if the payload
// has no coordinate, or an invalid one.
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

// update stores the coordinate that a member sent in an ack, and adjusts this member's coordinate
// from the probe's round-trip time. The caller must hold the table's mutex.
func (c *coordinates) update(r *record, at *Coordinate, rtt time.Duration) {
	if at == nil {
		return
	}
	r.coordinate = at
	if _, err := c.client.Update(r.name, at, rtt); err != nil {
		c.logger.Debug("ignored an invalid round-trip measurement", "member", r.name, "error", err)
	}
}

// Coordinates returns network coordinates by member name: that of this member, and those of the
// live members that have sent one.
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

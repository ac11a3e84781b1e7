package memnet

import "time"

// Traffic counts what all hosts have sent, whether or not it arrived.
type Traffic struct {
	// Bytes is the payload of datagrams and streams.
	Bytes int
	// Dials counts the attempts to open a stream.
	Dials int
	// Lost is how many of the Datagrams a cut or [Conditions.Loss] dropped.
	Datagrams, Lost int
}

// Traffic returns the totals since [New].
func (n *Network) Traffic() Traffic {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.traffic
}

// Received returns how many bytes the hosts of a name have read from streams.
func (n *Network) Received(name string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.received[name]
}

// Throttle limits each stream to the hosts of a name, for all later writes. Zero removes the limit,
// and [Network.Heal] does not.
func (n *Network) Throttle(to string, bytesPerSecond int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rates[to] = bytesPerSecond
}

// sizeLimit delays the writes above a size until a time.
type sizeLimit struct {
	bytes int
	until time.Time
}

// LimitSize imitates a wrong MTU from one host to another for a time: a larger write stalls its stream.
func (n *Network) LimitSize(from, to string, bytes int, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sizeLimits[link{from, to}] = sizeLimit{bytes, time.Now().Add(d)}
}

// throttledSegment is the most data that arrives at once on a throttled stream.
const throttledSegment = 64 << 10

// enqueue adds data that would arrive at a time if the stream had no limit.
func (c *Conn) enqueue(data []byte, due time.Time) {
	rate := c.host.network.rates[c.host.name]
	if rate == 0 || data == nil {
		c.queue = append(c.queue, message{data: data, due: due})
		return
	}
	for len(data) > 0 {
		size := min(len(data), throttledSegment)
		c.busy = later(c.busy, due).Add(time.Duration(size) * time.Second / time.Duration(rate))
		c.queue, data = append(c.queue, message{data: data[:size], due: c.busy}), data[size:]
	}
}

package memnet

import "time"

// Traffic counts what all hosts have sent, whether or not it arrived.
type Traffic struct {
	// Bytes is the payload of datagrams and streams.
	Bytes int
	// Dials counts the attempts to open a stream.
	Dials int
	// Datagrams counts the datagrams sent. Lost counts those that a cut or [Conditions.Loss]
	// dropped.
	Datagrams, Lost int
	// Oversized counts the datagrams that [Network.LimitDatagrams] dropped. The other counts of
	// datagrams omit them.
	Oversized int
}

// Traffic returns the totals since [New].
func (n *Network) Traffic() Traffic {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.traffic
}

// Received returns how many bytes all hosts with the given name have read from streams.
func (n *Network) Received(name string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.received[name]
}

// Throttle limits the bandwidth of each stream to the named host, for all later writes. Zero
// removes the limit. [Network.Heal] does not remove it.
func (n *Network) Throttle(to string, bytesPerSecond int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rates[to] = bytesPerSecond
}

// sizeLimit holds back writes that are larger than bytes, until the time until.
type sizeLimit struct {
	bytes int
	until time.Time
}

// LimitSize simulates an MTU mismatch from one host to another for the duration d. A write larger
// than bytes stalls its stream until then.
func (n *Network) LimitSize(from, to string, bytes int, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sizeLimits[link{from, to}] = sizeLimit{bytes, time.Now().Add(d)}
}

// LimitDatagrams drops the datagrams from one host to another whose payload is larger than bytes, as
// a tunnel with a small MTU does. Zero removes the limit. [Network.Heal] does not remove it.
func (n *Network) LimitDatagrams(from, to string, bytes int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.datagramLimits[link{from, to}] = bytes
}

// throttledSegment is the most data that arrives at once on a throttled stream.
const throttledSegment = 64 << 10

// enqueue queues data to arrive at the time due. On a throttled stream, it splits the data into
// segments that arrive later, at the permitted rate.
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

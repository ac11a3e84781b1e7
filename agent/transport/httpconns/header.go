package httpconns

import (
	"time"

	"github.com/muster-sd/muster/agent/transport/listen"
)

// Read reads from the connection, and counts a large request header against the memory limit. That
// must happen here, because the HTTP server buffers up to max_header_bytes for each connection
// before any handler can refuse the request.
func (c *conn) Read(b []byte) (int, error) {
	if !c.awaitsHeader.Load() {
		return c.Conn.Read(b)
	}
	if c.headerRoom.Load() <= 0 {
		if err := c.pool.chargeHeader(c); err != nil {
			return 0, err
		}
	}
	n, err := c.Conn.Read(b)
	c.headerRoom.Add(-int64(n))
	return n, err
}

// chargeHeader reserves memory for c to read another headerBytesPerCharge bytes of a request
// header. It returns an error if the memory limit does not allow that.
func (p *Pool) chargeHeader(c *conn) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.closed {
		return nil // the following read fails anyway
	}
	release, err := p.config.Memory.TakeConnection("HTTP", c.client)
	if err != nil {
		p.last = listen.RefusedConn{At: time.Now(), Client: c.client, Err: err}
		return err
	}
	c.headerCharges = append(c.headerCharges, release)
	c.headerRoom.Add(headerBytesPerCharge)
	return nil
}

// releaseHeader releases the memory reserved for the connection's last request header. The caller
// must hold Pool.mu.
func (c *conn) releaseHeader() {
	for _, release := range c.headerCharges {
		release()
	}
	c.headerCharges = nil
	c.headerRoom.Store(freeHeaderBytes)
}

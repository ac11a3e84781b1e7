package zookeeper

import (
	"context"
	"errors"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/sys/tcpreset"
)

var (
	errNotRenewed = errors.New("no leader renewed the session within three quarters of its timeout")
	errBacklog    = errors.New("the client reads too slowly for the server to reach the pings behind its queued requests")
	errSilent     = errors.New("the client has sent nothing for longer than its session timeout")
)

// heard renews the session because the client has shown that it is alive. It does not block.
func (c *conn) heard() {
	if c.established.Load() {
		c.server.renewer.schedule(c)
	}
}

// wrote must be called when the socket has accepted a piece of output.
//
// Output normally proves nothing, because the host of a frozen client accepts output too. While the
// input buffer is full, however, the server cannot read the client's pings. The progress of the
// output then takes their place.
func (c *conn) wrote() {
	if c.input.full.Load() {
		c.heard()
	}
}

// guardSession closes the connection if its session is not renewed, and returns when the connection
// ends. It needs its own goroutine, because the connection's goroutine may be blocked in a write.
func (c *conn) guardSession() {
	for {
		age := c.renewal.age()
		wait := 3*c.timeout/4 - age
		if wait <= 0 {
			if c.renewal.pending() {
				c.interrupt(errNotRenewed)
			} else if c.input.full.Load() {
				c.interrupt(errBacklog)
			}
			// The connection of a silent client is normally closed when its session expires. A
			// server that is cut off from the leader never learns of the expiry.
			if wait = 5*c.timeout/4 - age; wait <= 0 {
				c.close(errSilent)
			}
		}
		if !backoff.Sleep(c.ctx, wait) {
			return
		}
	}
}

// disconnect closes the socket.
//
// After an orderly close, the kernel delivers the remaining output until the client's next ping
// provokes a reset. The client relies on its locks for that long. If the session has ended, or has
// less than half of its timeout left, disconnect therefore resets the connection at once.
func (c *conn) disconnect() {
	if c.established.Load() && !c.closing.Load() {
		spare := c.timeout/2 - c.renewal.age()
		if spare <= 0 || errors.Is(context.Cause(c.ctx), errSessionEnded) {
			tcpreset.Reset(c.socket)
		} else {
			// Closing a TLS connection can wait for seconds to send an alert.
			defer time.AfterFunc(spare, func() { tcpreset.Reset(c.socket) }).Stop()
		}
	}
	c.socket.Close()
}

package zookeeper

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/kv/znode"
)

var errSlowClient = errors.New("the client transferred a large request or reply too slowly while others waited for memory")

func (c *conn) abort() { c.close(errSlowClient) }

// reserve waits for room in the memory budget. The connection answers no pings during the wait, so
// reserve gives up before the client does. The protocol has no error code for a lack of memory. The
// caller closes the connection instead, which makes the client retry.
func (c *conn) reserve(claim memory.Claim) (*memory.Reservation, error) {
	ctx, cancel := context.WithTimeout(c.ctx, c.leaderTimeout())
	defer cancel()
	r, err := c.server.config.Budget.Reserve(ctx, claim)
	if err != nil {
		return nil, fmt.Errorf("too many large requests or replies are in progress to reserve %d bytes: %w", claim.Bytes, err)
	}
	return r, nil
}

// fill reads more bytes from the socket. If a large request has partly arrived, fill first reserves
// the memory for all of it.
func (c *conn) fill() (err error) {
	if size := memory.RequestCopies * c.in.NextSize(); c.request == nil && size > memory.Small {
		c.request, err = c.reserve(memory.Claim{Bytes: size, Abort: c.abort})
		if err != nil {
			return err
		}
	}
	return c.in.Fill()
}

// reserveParts reserves additional memory for a multi or multiRead request with many parts. Decoded
// parts take far more memory than their encoding.
func (c *conn) reserveParts(frame []byte) (err error) {
	size := jute.CountParts(frame) * memory.OperationBytes
	if size <= max(memory.RequestCopies*len(frame), memory.Small) {
		return nil
	}
	// Finish the queued writes first, because they may still use the reservation that is released
	// below.
	if err := c.commit(); err != nil {
		return err
	}
	c.releaseRequest()
	c.request, err = c.reserve(memory.Claim{Bytes: memory.RequestCopies*len(frame) + size, Request: true, Received: len(frame)})
	return err
}

func (c *conn) releaseRequest() {
	c.request.Release()
	c.request = nil
}

// endReplyWith completes a successful reply, and unlocks the output. encode writes the reply's
// body, of at most size bytes. If the body is large and key is not nil, concurrent replies with an
// equal key share one encoded body.
func (c *conn) endReplyWith(size int, key any, encode func(*jute.Encoder)) {
	if size <= memory.Small {
		encode(&c.out)
		c.endReply(znode.OK)
		return
	}
	c.releaseRequest()
	reservation, err := c.reserve(memory.Claim{Bytes: size, Key: key, Abort: c.abort})
	if err == nil {
		body := reservation.Data(func() [][]byte {
			e := jute.Encoder{Bytes: make([]byte, 0, size)}
			encode(&e)
			return [][]byte{e.Bytes}
		})[0]
		header := c.out.Detach(len(body))
		if c.send(); c.ctx.Err() == nil {
			_, err = c.socket.Write(header)
		}
		for piece := range slices.Chunk(body, flushBytes) {
			if err != nil || c.ctx.Err() != nil {
				break
			}
			_, err = c.socket.Write(piece)
			c.wrote()
		}
		reservation.Release()
	}
	if err != nil {
		c.close(err)
	}
	c.outMu.Unlock()
	c.server.config.Port.Measure(c.replyingTo.String(), c.received, err != nil)
}

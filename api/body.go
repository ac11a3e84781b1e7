package api

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/muster-sd/muster/agent/memory"
)

// bodyUse says which methods of a route take a request body. The zero value means none.
type bodyUse uint8

const (
	inPutOrPost bodyUse = iota + 1
	inAllWrites
)

// usesBody reports whether the request's handler reads the body.
func (c *call) usesBody() bool {
	if c.route.body == inAllWrites {
		return !reads(c.r.Method)
	}
	return c.route.body == inPutOrPost && (c.r.Method == http.MethodPut || c.r.Method == http.MethodPost)
}

// discardUnusedBody reads a body that the handler ignores. With HTTP/1, net/http cancels the context of a client that
// disconnects only after the end of the body, so an abandoned write would otherwise keep waiting for a leader.
func (c *call) discardUnusedBody() error {
	if c.r.ContentLength == 0 || c.r.ProtoMajor != 1 || c.usesBody() {
		return nil
	}
	c.setReadDeadline(time.Now().Add(bodyTime))
	if _, err := io.Copy(io.Discard, c.r.Body); err != nil {
		return bodyError(err)
	}
	return nil // net/http has cleared the deadline at the end of the body
}

// errBodyTooLarge is returned by readBody. Each caller replaces it with the message that clients
// expect from its endpoint.
var errBodyTooLarge = errors.New("request body too large")

// readBody reads a request body of at most limit bytes within bodyTime.
func (c *call) readBody(limit int64) (data []byte, err error) {
	if !c.usesBody() {
		return nil, fmt.Errorf("the route table declares no request body for %s %s", c.r.Method, c.route.pattern)
	}
	if c.r.ContentLength > limit {
		return nil, errBodyTooLarge
	}
	c.setReadDeadline(time.Now().Add(bodyTime))
	size, body := c.r.ContentLength, io.Reader(c.r.Body)
	if size < 0 { // a chunked body is assumed to reach the limit, unless it ends early
		start, err := io.ReadAll(io.LimitReader(body, memory.Small/memory.RequestCopies))
		if size = int64(len(start)); err == nil && size == memory.Small/memory.RequestCopies {
			size = limit
		}
		body = io.MultiReader(bytes.NewReader(start), body)
	}
	if err := c.reserve(memory.RequestCopies*int(size), true); err != nil {
		return nil, err
	}
	if n := c.r.ContentLength; n > 0 {
		data = make([]byte, n)
		_, err = io.ReadFull(body, data)
	} else {
		data, err = io.ReadAll(http.MaxBytesReader(c.w, io.NopCloser(body), limit))
		data = bytes.Clone(data) // a stored value must not keep spare capacity
	}
	c.reserved.Received()
	if err != nil {
		return nil, bodyError(err)
	}
	c.setReadDeadline(time.Now().Add(bodyTime)) // the old deadline would cancel the request while it is being applied
	return data, nil
}

// bodyError explains a failure to read a request body.
func bodyError(err error) error {
	switch _, over := errors.AsType[*http.MaxBytesError](err); {
	case over:
		return errBodyTooLarge
	case errors.Is(err, os.ErrDeadlineExceeded):
		return refuse(http.StatusRequestTimeout, "The request body was not received within %s", bodyTime)
	}
	return badRequest("Cannot read the request body: %v", err)
}

func (c *call) setReadDeadline(t time.Time) {
	_ = http.NewResponseController(c.w).SetReadDeadline(t) // a writer without a connection has none, and needs none
}

// reserve waits for the memory of a large request or response, and replaces any earlier reservation.
func (c *call) reserve(bytes int, request bool) error {
	if bytes <= memory.Small {
		return nil
	}
	return c.claim(memory.Claim{Bytes: bytes, Request: request, Abort: func() {
		control := http.NewResponseController(c.w)
		_, _ = control.SetReadDeadline(time.Now()), control.SetWriteDeadline(time.Now())
	}})
}

func (c *call) claim(claim memory.Claim) (err error) {
	c.reserved.Release()
	c.reserved, err = c.h.Budget.Reserve(c.r.Context(), claim)
	return err
}

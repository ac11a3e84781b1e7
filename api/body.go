package api

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/muster-sd/muster/internal/limit/fair"
	"github.com/muster-sd/muster/internal/limit/memory"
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

// discardUnusedBody reads and discards a request body that the handler will ignore. With HTTP/1,
// net/http notices that a client has disconnected only after the body has been read to its end. If
// the body stayed unread, the request's context would not be canceled, and an abandoned write would
// keep waiting for a leader.
func (c *call) discardUnusedBody() error {
	if c.r.ContentLength == 0 || c.r.ProtoMajor != 1 || c.usesBody() {
		return nil
	}
	c.setReadDeadline(time.Now().Add(bodyTime))
	if _, err := io.Copy(io.Discard, c.r.Body); err != nil {
		return bodyError(err)
	}
	// There is no need to clear the deadline, because net/http does that at the end of the body.
	return nil
}

// prefetchBody reads a small request body before the caller's token is resolved, which can take a
// long time.
//
// Some clients half-close the connection as soon as they have sent the request. net/http sees the
// half-close only after the body has been read. If that happened late, the half-close would look
// like a client that had given up while it was waiting.
func (c *call) prefetchBody() error {
	r := c.r
	if c.h.Access == nil || r.ProtoMajor != 1 || !c.usesBody() || r.ContentLength <= 0 || r.ContentLength > memory.Small || r.Header.Get("Expect") != "" {
		return nil
	}
	c.setReadDeadline(time.Now().Add(bodyTime))
	data, _, err := readStart(r.Body, r.ContentLength)
	if err != nil {
		return bodyError(err)
	}
	r.Body = io.NopCloser(bytes.NewReader(data))
	return nil
}

// errBodyTooLarge is returned by readBody. Each caller replaces it with the message that clients
// expect from its endpoint.
var errBodyTooLarge = errors.New("request body too large")

// readBody reads a request body of at most limit bytes within bodyTime.
func (c *call) readBody(limit int64) ([]byte, error) {
	if !c.usesBody() {
		return nil, fmt.Errorf("the route table declares no request body for %s %s", c.r.Method, c.route.pattern)
	}
	if c.r.ContentLength > limit {
		return nil, errBodyTooLarge
	}
	c.setReadDeadline(time.Now().Add(bodyTime))
	body := http.MaxBytesReader(c.w, c.r.Body, limit)
	// The first part of the body is read without a memory reservation. A client that stalls during
	// that part therefore holds no reservation.
	data, complete, err := readStart(body, c.r.ContentLength)
	if err != nil {
		return nil, bodyError(err)
	}
	size := int64(len(data))
	if !complete {
		if size = c.r.ContentLength; size < 0 {
			size = limit
		}
	}
	claim := memory.Claim{Bytes: memory.RequestCopies * int(size), Request: true, Received: len(data)}
	if claim.Bytes > memory.Small {
		if err := c.mayUpload(); err != nil {
			// Discard the body, because many clients read the error response only after they have
			// sent the whole request.
			_, _ = io.Copy(io.Discard, body)
			return nil, err
		}
		if !complete {
			claim.Abort = c.abort
		}
		if err := c.claim(claim); err != nil {
			return nil, err
		}
	}
	if !complete {
		data, err = readRest(body, data, c.r.ContentLength)
		if c.reserved.Received(); err != nil {
			return nil, bodyError(err)
		}
	}
	// Extend the deadline. Otherwise the old deadline could cancel the request while its write is
	// being applied.
	c.setReadDeadline(time.Now().Add(bodyTime))
	return data, nil
}

// readStart reads about the first [memory.Small] bytes of a request body. length is the size of the
// whole body, or negative if the size is unknown. complete reports whether the whole body was read.
//
// Like readRest, readStart returns a slice without spare capacity. The slice may become a stored
// value, which would keep the unused memory allocated.
func readStart(body io.Reader, length int64) (start []byte, complete bool, err error) {
	if length > 0 {
		start = make([]byte, min(length, memory.Small))
		_, err = io.ReadFull(body, start)
		return start, length <= memory.Small, err
	}
	start, err = io.ReadAll(io.LimitReader(body, memory.Small+1))
	return bytes.Clone(start), len(start) <= memory.Small, err
}

// readRest reads the remainder of a body after readStart has returned start, and returns the whole
// body.
func readRest(body io.Reader, start []byte, length int64) ([]byte, error) {
	if length > 0 {
		data := make([]byte, length)
		_, err := io.ReadFull(body, data[copy(data, start):])
		return data, err
	}
	data, err := io.ReadAll(io.MultiReader(bytes.NewReader(start), body))
	return bytes.Clone(data), err
}

// bodyError converts a failure to read a request body into the error that the client receives.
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
	// The call fails only for a writer without a connection, which needs no deadline.
	_ = http.NewResponseController(c.w).SetReadDeadline(t)
}

// reserve waits until the memory budget has room for a large response, and reserves that memory in
// place of the request's earlier reservation. It does nothing for a size up to [memory.Small].
func (c *call) reserve(bytes int) error {
	if bytes <= memory.Small {
		return nil
	}
	return c.claim(memory.Claim{Bytes: bytes, Abort: c.abort})
}

// abort makes all pending and later reads and writes of the request fail. The memory budget calls
// it if a slow client holds a reservation that other requests are waiting for.
func (c *call) abort() {
	control := http.NewResponseController(c.w)
	_, _ = control.SetReadDeadline(time.Now()), control.SetWriteDeadline(time.Now())
}

func (c *call) claim(claim memory.Claim) (err error) {
	claim.Urgent = claim.Request && c.route.kind == fair.Vital
	c.reserved.Release()
	c.reserved, err = c.h.Budget.Reserve(c.r.Context(), claim)
	return err
}

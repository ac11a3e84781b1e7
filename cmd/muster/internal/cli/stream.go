package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"
)

// Ping returns an error if the agent does not respond within the request timeout, and ignores other
// failures of the request. Commands call it before a request with a long timeout, to detect an
// unresponsive agent early.
func (c *Connection) Ping(ctx context.Context, client *api.Client) error {
	limit, err := c.Timeout()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(AnyAgent(ctx), limit)
	defer cancel()
	var version map[string]any
	if _, err := client.Raw().Query("/v1/agent/version", &version, (&api.QueryOptions{}).WithContext(ctx)); IsTimeout(err) {
		return err
	}
	return nil
}

// Open requests a streamed response, which may be endless or exceed memory. ctx cancels the
// stream. path must be escaped.
func (c *Connection) Open(ctx context.Context, path string, parameters url.Values) (*Stream, error) {
	return c.OpenSlow(ctx, path, parameters, 0)
}

// OpenSlow is like [Connection.Open], for a request that is slow to produce a response. It adds
// takes, the expected delay, to the idle timeout.
func (c *Connection) OpenSlow(ctx context.Context, path string, parameters url.Values, takes time.Duration) (*Stream, error) {
	config, err := c.Config()
	if err != nil {
		return nil, err
	}
	if c.Stale {
		parameters.Set("stale", "")
	}
	idleTimeout := config.HttpClient.Timeout + takes
	config.HttpClient.Timeout = 0 // only the idle timeout applies
	// The client is used only once, so keep no idle connection.
	status, stream, err := c.openStream(ctx, config, Request{Method: http.MethodGet, Path: path, Query: parameters, closes: true}, idleTimeout)
	if err != nil || status == http.StatusOK {
		return stream, err
	}
	defer stream.Close()
	defer stream.startIdleTimer()()
	return nil, StatusError(status, stream.body)
}

// openStream sends a request, and waits for the response header for at most idleTimeout.
func (c *Connection) openStream(ctx context.Context, config *api.Config, r Request, idleTimeout time.Duration) (status int, _ *Stream, _ error) {
	ctx, cancel := context.WithCancelCause(ctx)
	s := &Stream{ctx: ctx, cancel: cancel, IdleTimeout: idleTimeout, received: &c.Received}
	defer s.startIdleTimer()()
	response, err := c.Send(ctx, config, r)
	if err != nil {
		defer cancel(nil)
		return 0, nil, s.withCancelCause(err)
	}
	s.body, s.Header = response.Body, response.Header
	return response.StatusCode, s, nil
}

// Stream is a streamed response body.
type Stream struct {
	ctx         context.Context
	cancel      context.CancelCauseFunc
	IdleTimeout time.Duration // the timeout of each Read; zero means none
	body        io.ReadCloser
	received    *atomic.Int64 // byte count for progress reports
	Header      http.Header
}

// Read implements [io.Reader].
func (s *Stream) Read(p []byte) (int, error) {
	defer s.startIdleTimer()()
	n, err := s.body.Read(p)
	s.received.Add(int64(n))
	if err != nil && err != io.EOF {
		err = s.withCancelCause(err)
	}
	return n, err
}

// Close cancels the request and closes the body.
func (s *Stream) Close() error {
	s.cancel(nil)
	return s.body.Close()
}

// startIdleTimer starts the idle timer. The returned function stops it.
func (s *Stream) startIdleTimer() (stop func()) {
	if s.IdleTimeout == 0 {
		return func() {}
	}
	timer := time.AfterFunc(s.IdleTimeout, func() {
		s.cancel(IdleError(s.IdleTimeout))
	})
	return func() { timer.Stop() }
}

// IdleError is the error for an agent that has sent nothing for too long. Its value is the timeout.
type IdleError time.Duration

// Error satisfies the error interface.
func (s IdleError) Error() string {
	return fmt.Sprintf("the agent sent nothing for %s", time.Duration(s))
}

// Timeout marks the error as a timeout.
func (IdleError) Timeout() bool { return true }

// withCancelCause replaces the error of a canceled request with the cause of the cancellation.
func (s *Stream) withCancelCause(err error) error {
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	return err
}

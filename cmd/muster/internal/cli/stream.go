package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"
)

// Ping finds out whether an agent answers at all, before it is asked for something that
// may take long. What it says does not matter.
func (c *Connection) Ping(ctx context.Context, client *api.Client) error {
	limit, err := c.Timeout()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var version map[string]any
	if _, err := client.Raw().Query("/v1/agent/version", &version, (&api.QueryOptions{}).WithContext(ctx)); IsTimeout(err) {
		return err
	}
	return nil
}

// Open asks the agent for an answer that is read while it arrives: one that may
// be larger than the memory, or has no end. ctx ends the stream.
// What is special in a URL must be escaped in path.
func (c *Connection) Open(ctx context.Context, path string, parameters url.Values) (*Stream, error) {
	return c.OpenSlow(ctx, path, parameters, 0)
}

// OpenSlow is open for an answer that takes the agent some time.
func (c *Connection) OpenSlow(ctx context.Context, path string, parameters url.Values, takes time.Duration) (*Stream, error) {
	config, err := c.Config()
	if err != nil {
		return nil, err
	}
	if c.Stale {
		parameters.Set("stale", "")
	}
	ctx, cancel := context.WithCancelCause(ctx)
	request, err := c.NewRequest(ctx, config, http.MethodGet, path, parameters, nil)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	stream := &Stream{ctx: ctx, cancel: cancel, IdleTimeout: config.HttpClient.Timeout + takes, received: &c.Received}
	config.HttpClient.Timeout = 0 // the answer may well take longer than any other
	if err := stream.start(config.HttpClient, request); err != nil {
		cancel(nil)
		return nil, err
	}
	return stream, nil
}

// Stream is an answer that is still arriving.
type Stream struct {
	ctx         context.Context
	cancel      context.CancelCauseFunc
	IdleTimeout time.Duration // for how long the agent may send nothing while somebody reads; zero is no limit
	body        io.ReadCloser
	received    *atomic.Int64 // counts the bytes, for who looks on
	Header      http.Header   // of the answer
}

// start sends the request and waits for the head of the answer.
func (s *Stream) start(client *http.Client, request *http.Request) error {
	defer s.watch()()
	response, err := client.Do(request)
	if err != nil {
		return s.explain(err)
	}
	if response.StatusCode == http.StatusOK {
		s.body, s.Header = response.Body, response.Header
		return nil
	}
	defer response.Body.Close()
	text, err := ReadLimited(response.Body, maxErrorBody)
	if err != nil {
		text = []byte(s.explain(err).Error())
	}
	return api.StatusError{Code: response.StatusCode, Body: strings.TrimSpace(string(text))}
}

// Read waits for the next piece.
func (s *Stream) Read(p []byte) (int, error) {
	defer s.watch()()
	n, err := s.body.Read(p)
	s.received.Add(int64(n))
	if err != nil && err != io.EOF {
		err = s.explain(err)
	}
	return n, err
}

// Close ends the stream, whether all of it was read or not.
func (s *Stream) Close() error {
	s.cancel(nil)
	return s.body.Close()
}

// watch ends the stream if nothing comes until the returned function is called.
func (s *Stream) watch() (stop func()) {
	if s.IdleTimeout == 0 {
		return func() {}
	}
	timer := time.AfterFunc(s.IdleTimeout, func() {
		s.cancel(IdleError(s.IdleTimeout))
	})
	return func() { timer.Stop() }
}

// IdleError is the error of an agent that sent nothing for as long.
type IdleError time.Duration

// Error satisfies the error interface.
func (s IdleError) Error() string {
	return fmt.Sprintf("the agent sent nothing for %s", time.Duration(s))
}

// Timeout tells it from other errors.
func (IdleError) Timeout() bool { return true }

// explain replaces the error of a request that was ended on purpose by the
// purpose.
func (s *Stream) explain(err error) error {
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	return err
}

package api

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// streamed is the result of a handler that has written its own response.
type streamed struct{}

// stream is a response that continues until the client or the agent ends it.
type stream struct {
	io.Writer                 // buffered until flush
	ctx       context.Context // done when the stream has to end
	end       context.CancelFunc
	ended     chan struct{} // closed once the final write deadline is set
	control   *http.ResponseController
	zip       *gzip.Writer // nil without compression
}

// stream sends the header of a streaming response that lasts until ctx is done. The caller must
// close the returned stream.
func (c *call) stream(ctx context.Context, contentType string, compress bool) *stream {
	s := &stream{Writer: c.w, control: http.NewResponseController(c.w), ended: make(chan struct{})}
	s.ctx, s.end = context.WithCancel(ctx)
	header := c.w.Header()
	header.Set("Content-Type", contentType)
	header.Set("X-Content-Type-Options", "nosniff")
	if compress {
		header.Set("Content-Encoding", "gzip")
		s.zip = gzip.NewWriter(c.w)
		s.Writer = s.zip
	}
	c.w.WriteHeader(http.StatusOK)
	_ = s.control.Flush()
	context.AfterFunc(s.ctx, func() {
		defer close(s.ended)
		// Set a write deadline, so that a client that has stopped reading cannot keep the handler
		// blocked in a write.
		_ = s.control.SetWriteDeadline(time.Now().Add(endGrace))
	})
	return s
}

// flush sends what has been written. An error means that the client is gone.
func (s *stream) flush() error {
	if s.zip != nil {
		if err := s.zip.Flush(); err != nil {
			return err
		}
	}
	return s.control.Flush()
}

// send writes b and flushes it.
func (s *stream) send(b []byte) error {
	if _, err := s.Write(b); err != nil {
		return err
	}
	return s.flush()
}

// object sends a value as indented JSON, followed by a newline.
func (s *stream) object(v any) error {
	body, err := json.MarshalIndent(v, "", "    ")
	if err != nil {
		return err
	}
	return s.send(append(body, '\n'))
}

// close ends the response.
func (s *stream) close() {
	s.end()
	<-s.ended
	if s.zip != nil {
		_ = s.zip.Close() // an error means that the client is gone
	}
}

// whileAllowed returns a context for a long-running request. The context is canceled when the
// request ends, when the agent shuts down, when the caller's token expires, or when the token loses
// the permission that the route table requires.
func (c *call) whileAllowed() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(c.r.Context())
	stop := context.AfterFunc(c.h.draining, cancel)
	if c.h.Access != nil && c.rule.decidedBy == deciderRoute {
		go c.awaitRevocation(ctx, cancel)
	} else if c.h.Access != nil && c.token() != "" {
		go c.h.awaitExpiry(ctx, c.token(), mvcc.IsRemote(c.datacenter(), c.h.Config.Datacenter), cancel)
	}
	return ctx, func() { stop(); cancel() }
}

// awaitExpiry calls end when a token expires. It is for streams that the servers authorize, because
// the servers cannot end such a stream while they have no leader. It repeats the token lookup until
// a server resolves the token.
//
// remote is true for a stream from another datacenter. That stream's token may exist only in the
// other datacenter, so a failed local lookup does not end the stream.
func (h *Handler) awaitExpiry(ctx context.Context, token string, remote bool, end func()) {
	for first := true; first || backoff.Sleep(ctx, reauthorizeInterval); first = false {
		caller, err := h.Access.Authorizer(ctx, token)
		switch denied := errors.Is(err, &mvcc.Error{Code: mvcc.Denied}); {
		case errors.Is(err, &mvcc.Error{Code: mvcc.NoLeader}):
			// Retry if there is no leader, even if the ACL down policy has turned that failure into
			// a denial.
		case denied && remote:
			return
		case denied && !first:
			// The token was denied on a repeated lookup, so end the stream. A denial of the first
			// lookup needs no action here, because the request itself then fails with that denial.
			end()
			return
		case err == nil && caller != nil && caller.Accessor != acl.AnonymousAccessor:
			// The ACL down policy can return the anonymous token instead of an error, so that
			// result is retried too.
			if caller.ExpiresAt != 0 && backoff.Sleep(ctx, time.Until(time.Unix(0, caller.ExpiresAt))) {
				end()
			}
			return
		}
	}
}

// awaitRevocation checks the request's permission periodically, and calls end when the permission
// is denied. It ignores other errors from the check.
func (c *call) awaitRevocation(ctx context.Context, end func()) {
	for range loop.Ticks(ctx, reauthorizeInterval) {
		if errors.Is(c.authorizeRoute(), &mvcc.Error{Code: mvcc.Denied}) { // even if the leader has not confirmed the denial
			end()
			return
		}
	}
}

// levelTrace is the level below debug.
const levelTrace = slog.LevelDebug - 4

// logLevel parses the name of a log level. The default is info.
func logLevel(name string) (slog.Level, bool) {
	switch strings.ToLower(name) {
	case "trace":
		return levelTrace, true
	case "debug":
		return slog.LevelDebug, true
	case "", "info":
		return slog.LevelInfo, true
	case "warn":
		return slog.LevelWarn, true
	case "err", "error":
		return slog.LevelError, true
	}
	return 0, false
}

// agentMonitor streams the agent's log at the requested level.
func agentMonitor(c *call) (any, error) {
	level, ok := logLevel(c.value("loglevel"))
	if !ok {
		return nil, badRequest("Unknown log level: %s", c.value("loglevel"))
	}
	ctx, cancel := c.whileAllowed()
	defer cancel()
	lines, err := c.h.Telemetry.Monitor(ctx, level, c.has("logjson"))
	if err != nil {
		return nil, err
	}
	out := c.stream(ctx, "text/plain; charset=utf-8", acceptsGzip(c.r.Header))
	defer out.close()
	for {
		select {
		case line := <-lines:
			if out.send(line) != nil {
				return streamed{}, nil
			}
		case <-ctx.Done():
			return streamed{}, nil
		}
	}
}

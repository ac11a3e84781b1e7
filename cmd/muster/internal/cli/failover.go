package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/consul/api"
)

// failover sends a request to a fallback agent if it cannot connect to the configured agent. See
// [Connection.fallbacks] for where the fallbacks come from.
type failover struct {
	bases   []string     // the base URLs of the configured agent and its fallbacks
	current atomic.Int32 // the index in bases of the agent to try first
	// dial opens the test connections of probes. It is nil if the user has set MUSTER_HTTP_TIMEOUT,
	// in which case connecting has no separate timeout and no probes are made.
	dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// newFailover returns a failover among the agents in configs, of which the first is the configured
// agent. It returns nil if there are no fallbacks.
func newFailover(configs []*api.Config) *failover {
	if len(configs) < 2 {
		return nil
	}
	f := &failover{}
	for _, config := range configs {
		f.bases = append(f.bases, baseURL(config))
	}
	return f
}

// concernsCluster reports whether a request for path concerns the whole cluster, so that any agent
// can serve it. Requests about one agent must not fail over. For example, "muster leave" would
// otherwise stop a different agent.
func concernsCluster(path string) bool {
	if rest, ok := strings.CutPrefix(path, "/v1/agent/"); ok {
		return strings.HasPrefix(rest, "members") || strings.HasPrefix(rest, "force-leave/")
	}
	return strings.HasPrefix(path, "/v1/") && !strings.HasPrefix(path, "/v1/status/")
}

type anyAgentKey struct{}

// AnyAgent returns a context whose requests may fail over to a fallback agent even if they concern
// the agent itself. It is for commands that are about the cluster, and only need some agent to
// respond.
func AnyAgent(ctx context.Context) context.Context {
	return context.WithValue(ctx, anyAgentKey{}, true)
}

type moveOnKey struct{}

// MoveOnAfter returns a context for a request that the caller repeats regularly. If an agent has
// not responded to the request after delay, the client's later requests begin with the next
// fallback agent. The request itself is not canceled, because the agent may be merely slow.
func MoveOnAfter(ctx context.Context, delay time.Duration) context.Context {
	return context.WithValue(ctx, moveOnKey{}, delay)
}

// MoveOnDelay returns the delay that [MoveOnAfter] has set in ctx, or zero if there is none.
func MoveOnDelay(ctx context.Context) time.Duration {
	delay, _ := ctx.Value(moveOnKey{}).(time.Duration)
	return delay
}

// moveOn makes later requests begin with the agent after the one at index i, unless they already
// begin with another agent.
func (f *failover) moveOn(i int) {
	f.current.CompareAndSwap(int32(i), int32((i+1)%len(f.bases)))
}

// moveOnIfSlow calls moveOn after the delay that [MoveOnAfter] has set in ctx, if any. The caller
// must call stop when its attempt at the agent with index i has ended.
func (f *failover) moveOnIfSlow(ctx context.Context, i int) (stop func()) {
	delay := MoveOnDelay(ctx)
	if delay == 0 {
		return func() {}
	}
	timer := time.AfterFunc(delay, func() { f.moveOn(i) })
	return func() { timer.Stop() }
}

// roundTrip tries the agents in turn, and returns the first response. If all attempts fail, it
// returns the first error. It never repeats a write that may already have been sent. If f is nil,
// or the request must not fail over, it only tries the configured agent.
func (f *failover) roundTrip(transport http.RoundTripper, request *http.Request) (*http.Response, error) {
	if f == nil {
		return transport.RoundTrip(request)
	}
	path, ok := strings.CutPrefix(request.URL.String(), f.bases[0])
	if !ok || (!concernsCluster(path) && request.Context().Value(anyAgentKey{}) == nil) {
		return transport.RoundTrip(request)
	}
	start := int(f.current.Load())
	probes, slow := f.probeUnlessConnected(request.Context(), start)
	defer slow.Stop()
	var first error
	unreachable := 0
	for n := range f.bases {
		i := (start + n) % len(f.bases)
		if probes[i].fails() {
			unreachable++
			continue
		}
		stop := f.moveOnIfSlow(request.Context(), i)
		response, connected, err := sendTo(transport, request, f.bases[i]+path, func() { slow.Stop() })
		stop()
		if err == nil {
			return response, nil
		}
		f.moveOn(i)
		if connected && request.Method != http.MethodGet {
			return nil, err
		}
		if !connected && (IsUnreachable(err) || IsTimeout(err)) {
			unreachable++
		}
		if first = cmp.Or(first, err); request.Context().Err() != nil {
			break
		}
	}
	if request.Body != nil {
		_ = request.Body.Close()
	}
	if unreachable == len(f.bases) {
		return nil, &allUnreachable{first, f.bases}
	}
	return nil, first
}

// dialPromptly opens a connection, and allows only fallbackTimeout for the TCP handshake. That
// timeout starts after the host name has been resolved. Name resolution can take longer, and would
// be just as slow for the other agents.
func dialPromptly(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	dialer := net.Dialer{Timeout: connectTimeout, Control: func(string, string, syscall.RawConn) error {
		time.AfterFunc(fallbackTimeout, func() { cancel(os.ErrDeadlineExceeded) })
		return nil
	}}
	conn, err := dialer.DialContext(ctx, network, address)
	if dial, ok := errors.AsType[*net.OpError](err); ok && context.Cause(ctx) == os.ErrDeadlineExceeded {
		dial.Err = os.ErrDeadlineExceeded
	}
	return conn, err
}

// allUnreachable reports that neither the agent nor any of its fallbacks has accepted a connection.
// It wraps the error of the first attempt.
type allUnreachable struct {
	first error
	bases []string
}

func (e *allUnreachable) Error() string {
	return fmt.Sprintf("none of the %d agents accepts connections (%s): %v", len(e.bases), strings.Join(e.bases, ", "), e.first)
}

func (e *allUnreachable) Unwrap() error { return e.first }

// probe is a test connection to an agent.
type probe struct {
	started atomic.Bool
	failed  chan bool
}

// fails reports whether the probe could not connect, and waits for the result if necessary. It
// returns false if the probe has not started.
func (p *probe) fails() bool { return p.started.Load() && <-p.failed }

// probeUnlessConnected prepares a probe for each agent except the one at index first. The probes
// start concurrently after probeDelay, unless the caller has connected by then and stopped the
// returned timer. Without probes, the attempts to connect to dead hosts would time out one after
// another.
func (f *failover) probeUnlessConnected(ctx context.Context, first int) ([]probe, *time.Timer) {
	probes := make([]probe, len(f.bases))
	return probes, time.AfterFunc(probeDelay, func() {
		for i, base := range f.bases {
			target, err := url.Parse(base)
			if i == first || f.dial == nil || err != nil || target.Port() == "" {
				continue
			}
			if proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: target}); proxy != nil {
				continue
			}
			probes[i].failed = make(chan bool, 1)
			probes[i].started.Store(true)
			go func() {
				conn, err := f.dial(ctx, "tcp", target.Host)
				if probes[i].failed <- err != nil; err == nil {
					_ = conn.Close()
				}
			}()
		}
	})
}

// sendTo sends request to the URL target instead of its own URL, and reports whether it got a
// connection. If it did not, the request's body is still open and unread, so the caller can try
// another agent.
func sendTo(transport http.RoundTripper, request *http.Request, target string, onConnect func()) (_ *http.Response, connected bool, err error) {
	body := &keptBody{ReadCloser: request.Body}
	attempt := request.Clone(httptrace.WithClientTrace(request.Context(), &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { body.connected.Store(true); onConnect() },
	}))
	attempt.URL, err = url.Parse(target)
	if err != nil {
		return nil, false, err
	}
	attempt.Host = ""
	if request.Body != nil && request.Body != http.NoBody {
		attempt.Body = body
	}
	response, err := transport.RoundTrip(attempt)
	return response, body.connected.Load(), err
}

// keptBody is a request body that stays open if the transport fails to connect, so that it can be
// sent to another agent.
type keptBody struct {
	io.ReadCloser
	connected atomic.Bool
}

// Close closes the body only if a connection was made, because only then can the body have been
// read.
func (b *keptBody) Close() error {
	if b.connected.Load() {
		return b.ReadCloser.Close()
	}
	return nil
}

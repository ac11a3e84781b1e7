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

// failover sends a request to the next agent if it cannot connect to one.
type failover struct {
	bases   []string     // the base URLs of the configured agent and its fallbacks
	current atomic.Int32 // the index of the one to try first
	// dial tests whether an agent accepts connections. It is nil if connecting has no limit of its own.
	dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// newFailover returns nil if there are no fallbacks.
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

// concernsCluster reports whether any agent can serve a path. "muster leave" must never stop another one.
func concernsCluster(path string) bool {
	if rest, ok := strings.CutPrefix(path, "/v1/agent/"); ok {
		return strings.HasPrefix(rest, "members") || strings.HasPrefix(rest, "force-leave/")
	}
	return strings.HasPrefix(path, "/v1/") && !strings.HasPrefix(path, "/v1/status/")
}

type anyAgentKey struct{}

// AnyAgent lets a fallback serve a request about the agent itself, for a command that concerns the cluster.
func AnyAgent(ctx context.Context) context.Context {
	return context.WithValue(ctx, anyAgentKey{}, true)
}

// roundTrip returns the first response, or the first error. It never repeats a write that may have been sent.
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
		response, connected, err := sendTo(transport, request, f.bases[i]+path, func() { slow.Stop() })
		if err == nil {
			return response, nil
		}
		f.current.CompareAndSwap(int32(i), int32((i+1)%len(f.bases)))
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

// dialPromptly limits the TCP handshake to fallbackTimeout. Resolving the name can take longer, and would for every agent.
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

// allUnreachable is the error of the first agent, if none has accepted a connection.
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

// fails waits for the result of a probe that has started.
func (p *probe) fails() bool { return p.started.Load() && <-p.failed }

// probeUnlessConnected tests the other agents together unless the timer is stopped soon. Dead hosts would otherwise
// time out one after another.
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

// sendTo sends a request to another URL. Unless it gets a connection, the body stays open and unread.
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

// keptBody is a request body that outlasts a failure to connect.
type keptBody struct {
	io.ReadCloser
	connected atomic.Bool
}

// Close closes the body if it may have been read.
func (b *keptBody) Close() error {
	if b.connected.Load() {
		return b.ReadCloser.Close()
	}
	return nil
}

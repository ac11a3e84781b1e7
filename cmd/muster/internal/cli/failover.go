package cli

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/consul/api"
)

// failover sends a request to the next agent if it cannot connect to one.
type failover struct {
	bases   []string     // the base URLs of the configured agent and its fallbacks
	current atomic.Int32 // the index of the one to try first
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
	if !ok || !concernsCluster(path) && request.Context().Value(anyAgentKey{}) == nil {
		return transport.RoundTrip(request)
	}
	var first error
	for n, start := 0, int(f.current.Load()); n < len(f.bases); n++ {
		i := (start + n) % len(f.bases)
		response, connected, err := sendTo(transport, request, f.bases[i]+path)
		if err == nil {
			return response, nil
		}
		f.current.CompareAndSwap(int32(i), int32((i+1)%len(f.bases)))
		if connected && request.Method != http.MethodGet {
			return nil, err
		}
		if first = cmp.Or(first, err); request.Context().Err() != nil {
			break
		}
	}
	if request.Body != nil {
		_ = request.Body.Close()
	}
	return nil, first
}

// sendTo sends a request to another URL. Unless it gets a connection, the body stays open and unread.
func sendTo(transport http.RoundTripper, request *http.Request, target string) (_ *http.Response, connected bool, err error) {
	body := &keptBody{ReadCloser: request.Body}
	attempt := request.Clone(httptrace.WithClientTrace(request.Context(), &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { body.connected.Store(true) },
	}))
	if attempt.URL, err = url.Parse(target); err != nil {
		return nil, false, err
	}
	if attempt.Host = ""; request.Body != nil && request.Body != http.NoBody {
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

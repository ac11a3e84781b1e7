package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync/atomic"
)

// Transport returns an HTTP transport that selects an instance for each request whose host name
// refers to a service. If the URL has no port, or port 0, the instance's registered port is used.
// The Host header and the name that the server's certificate must have are still taken from the
// URL. A request that could not be sent is tried on another instance.
//
// After five failed requests in a row, an instance keeps only a twentieth of its weight, until one
// of its requests succeeds. A request counts as failed if its status is 500 or above. It also
// counts as failed if it was sent but got no response, even if the caller canceled it. A failed
// request is not repeated.
//
// Each instance has its own connection pool with the settings of base, so the limits of base apply
// per instance. A nil base means [http.DefaultTransport]. Requests to other hosts go to base
// unchanged, as do requests for which base has a proxy. Put HTTP/2 settings in base.HTTP2, because
// settings made with package golang.org/x/net/http2 are not copied. Requests to services fail if
// base sets DialTLSContext or a deprecated dial function.
func (b *Balancer) Transport(base *http.Transport) http.RoundTripper {
	standard, _ := http.DefaultTransport.(*http.Transport) // some programs replace it with a wrapper
	return &transport{balancer: b, base: cmp.Or(base, standard, &http.Transport{Proxy: http.ProxyFromEnvironment})}
}

type transport struct {
	balancer *Balancer
	base     *http.Transport
}

// RoundTrip implements [http.RoundTripper].
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	n, ok := t.balancer.parseName(r.URL.Host)
	if !ok || t.usesProxy(r) {
		return t.base.RoundTrip(r)
	}
	x := &exchange{request: r, base: t.base}
	err := checkDialers(t.base)
	if err == nil {
		err = t.balancer.try(r.Context(), n, x.send)
	}
	// A RoundTripper must close the request body. Close it here if no instance's transport has done
	// so: either no attempt was made, or keptBody ignored the Close of the last attempt.
	if r.Body != nil && (!x.attempted || (r.GetBody == nil && x.connecting.Load())) {
		_ = r.Body.Close()
	}
	return x.response, err
}

// CloseIdleConnections closes the idle connections of base and of all instances.
// [http.Client.CloseIdleConnections] calls it.
func (t *transport) CloseIdleConnections() {
	t.base.CloseIdleConnections()
	for _, w := range t.balancer.watches.Range {
		w.(*watch).closeIdleConnections()
	}
}

// usesProxy reports whether base would send r through a proxy. It also returns true if the proxy
// function fails, so that base gets the request and reports the error.
func (t *transport) usesProxy(r *http.Request) bool {
	if t.base.Proxy == nil {
		return false
	}
	proxy, err := t.base.Proxy(r)
	return proxy != nil || err != nil
}

// checkDialers returns an error if t has a dial function that the balancer cannot use. The balancer
// must be able to pass an instance's address and a deadline to the dial, while TLS still verifies
// the service's name.
func checkDialers(t *http.Transport) error {
	//lint:ignore SA1019 ignoring them would bypass the program's settings
	if t.DialTLSContext != nil || t.DialTLS != nil || (t.Dial != nil && t.DialContext == nil) {
		return errors.New("a balancer does not support DialTLSContext, DialTLS or Dial; set DialContext and TLSClientConfig instead")
	}
	return nil
}

// exchange holds the state of one request across its attempts on different instances.
type exchange struct {
	request   *http.Request
	base      *http.Transport
	response  *http.Response
	attempted bool
	// connecting is true while the request waits for a connection. In that state it is safe to try
	// another instance: either the request has not been sent, or net/http has itself decided to
	// repeat it.
	connecting atomic.Bool
	// connected is true once the current attempt has obtained a connection. An invalid or canceled
	// request fails before it asks for a connection.
	connected atomic.Bool
}

// lastAttempt is a context key. Its presence tells the dial function that no other instance remains
// to be tried.
type lastAttempt struct{}

// send sends the request to one instance. If it fails, unsent reports whether the request can
// safely be tried on another instance.
func (x *exchange) send(in *instance, isLast bool) (unsent bool, err error) {
	ctx := httptrace.WithClientTrace(x.request.Context(), &httptrace.ClientTrace{
		GetConn: func(string) { x.connecting.Store(true) },
		GotConn: func(httptrace.GotConnInfo) {
			x.connecting.Store(false)
			x.connected.Store(true)
		},
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) {
			if err != nil && !errors.Is(err, context.Canceled) {
				in.markFailed()
			}
		},
	})
	if isLast {
		ctx = context.WithValue(ctx, lastAttempt{}, true)
	}
	out := x.request.WithContext(ctx)
	switch {
	case out.Body == nil || out.Body == http.NoBody:
	case out.GetBody == nil:
		out.Body = keptBody{out.Body, &x.connecting}
	case x.attempted:
		out.Body, err = out.GetBody()
		if err != nil {
			return false, err
		}
	}
	x.attempted = true
	x.connecting.Store(false)
	x.connected.Store(false)
	x.response, err = in.pool(x.base).RoundTrip(out)
	if err != nil {
		if x.connected.Load() {
			// A canceled request counts as a failure too. If this program is a proxy and the
			// instance hangs, the proxy's own caller times out, which the proxy sees as a
			// cancellation. Ignoring cancellations would hide the hanging instance.
			in.recordRequest(true)
		}
		return x.connecting.Load() && !isCanceled(x.request), err
	}
	in.recordRequest(x.response.StatusCode >= http.StatusInternalServerError)
	x.response.Request = x.request
	return false, nil
}

func isCanceled(r *http.Request) bool {
	select {
	//lint:ignore SA1019 the timeout of an http.Client closes it, often before it cancels the context
	case <-r.Cancel:
		return true
	default:
		return false
	}
}

// keptBody wraps a request body that cannot be recreated. It ignores Close while the request has no
// connection, so that the body stays open for an attempt on another instance.
type keptBody struct {
	io.ReadCloser
	connecting *atomic.Bool
}

func (b keptBody) Close() error {
	if b.connecting.Load() {
		return nil
	}
	return b.ReadCloser.Close()
}

// pool returns a clone of base that connects only to this instance, whatever host a request's URL
// names.
func (in *instance) pool(base *http.Transport) *http.Transport {
	if pool, ok := in.pools.Load(base); ok {
		return pool.(*http.Transport)
	}
	pool := base.Clone()
	pool.Proxy = nil
	pool.IdleConnTimeout = cmp.Or(pool.IdleConnTimeout, idleConnTimeout)
	pool.TLSHandshakeTimeout = min(cmp.Or(pool.TLSHandshakeTimeout, handshakeTimeout), handshakeTimeout)
	if pool.TLSClientConfig != nil && slices.Contains(pool.TLSClientConfig.NextProtos, "h2") {
		// Enable HTTP/2 afresh for this clone. The custom dial function below would turn HTTP/2
		// off, and the TLSNextProto handler copied from base would share one connection among all
		// instances.
		pool.TLSNextProto = nil
		pool.ForceAttemptHTTP2 = true
	}
	dial := pool.DialContext
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	pool.DialContext = func(ctx context.Context, network, original string) (net.Conn, error) {
		address := in.String()
		if in.Port == 0 { // use the URL scheme's default port, as DNS would
			_, port, _ := net.SplitHostPort(original)
			address = net.JoinHostPort(in.Host, port)
		}
		return in.dial(ctx, dial, network, address, ctx.Value(lastAttempt{}) != nil)
	}
	actual, _ := in.pools.LoadOrStore(base, pool)
	return actual.(*http.Transport)
}

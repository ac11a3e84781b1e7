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

// Transport returns a transport that draws an instance for each request to the name of a service. Without a port in
// the URL, or with port 0, the registered port applies. The Host header, and the name that a certificate must have,
// remain those of the URL. A request that could not be sent goes to another instance.
//
// After five failed requests in a row, an instance keeps a twentieth of its weight until one succeeds. A request fails if
// its status is 500 or above, or if it was sent and ends without a response, even by cancellation. It is not repeated.
//
// Each instance has a connection pool with the settings of base, so its limits apply per instance. A nil base means
// [http.DefaultTransport]. Requests to other hosts, and those for whose URL base has a proxy, go to base unchanged.
// Put settings for HTTP/2 in base.HTTP2, because those of package golang.org/x/net/http2 are not copied.
// Requests to services fail if base sets DialTLSContext or a deprecated dial function.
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
	// A transport must close the body, and so far no pool may have done that.
	if r.Body != nil && (!x.attempted || (r.GetBody == nil && x.connecting.Load())) {
		_ = r.Body.Close()
	}
	return x.response, err
}

// CloseIdleConnections serves [http.Client.CloseIdleConnections].
func (t *transport) CloseIdleConnections() {
	t.base.CloseIdleConnections()
	for _, w := range t.balancer.watches.Range {
		w.(*watch).closeIdleConnections()
	}
}

// usesProxy is also true after an error, which base then reports.
func (t *transport) usesProxy(r *http.Request) bool {
	if t.base.Proxy == nil {
		return false
	}
	proxy, err := t.base.Proxy(r)
	return proxy != nil || err != nil
}

// checkDialers rejects the functions that cannot be given an instance's address together with the service's name and a deadline.
func checkDialers(t *http.Transport) error {
	//lint:ignore SA1019 ignoring them would bypass the program's settings
	if t.DialTLSContext != nil || t.DialTLS != nil || (t.Dial != nil && t.DialContext == nil) {
		return errors.New("a balancer does not support DialTLSContext, DialTLS or Dial; set DialContext and TLSClientConfig instead")
	}
	return nil
}

// exchange is a request on its way to an instance.
type exchange struct {
	request   *http.Request
	base      *http.Transport
	response  *http.Response
	attempted bool
	// connecting is set while the request waits for a connection. It has then not been sent, or net/http has decided to repeat it.
	connecting atomic.Bool
	// connected is set once the attempt has had a connection. An invalid or canceled request ends before it asks for one.
	connected atomic.Bool
}

// lastAttempt is the key of a context value that tells a dial that no other instance remains.
type lastAttempt struct{}

// send makes one attempt.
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
			in.recordRequest(true) // also after a cancellation, which is how a proxy sees its caller's timeout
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

// keptBody stays open for the next attempt if a connection fails.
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

// pool returns a clone of base that connects only to this instance. Its requests keep their URLs.
func (in *instance) pool(base *http.Transport) *http.Transport {
	if pool, ok := in.pools.Load(base); ok {
		return pool.(*http.Transport)
	}
	pool := base.Clone()
	pool.Proxy = nil
	pool.IdleConnTimeout = cmp.Or(pool.IdleConnTimeout, idleConnTimeout)
	pool.TLSHandshakeTimeout = min(cmp.Or(pool.TLSHandshakeTimeout, handshakeTimeout), handshakeTimeout)
	if pool.TLSClientConfig != nil && slices.Contains(pool.TLSClientConfig.NextProtos, "h2") {
		// A custom dialer turns HTTP/2 off, and a copied handler would share one connection among all instances.
		pool.TLSNextProto = nil
		pool.ForceAttemptHTTP2 = true
	}
	dial := pool.DialContext
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	pool.DialContext = func(ctx context.Context, network, original string) (net.Conn, error) {
		address := in.String()
		if in.Port == 0 { // the scheme's port applies, as with DNS
			_, port, _ := net.SplitHostPort(original)
			address = net.JoinHostPort(in.Host, port)
		}
		return in.dial(ctx, dial, network, address, ctx.Value(lastAttempt{}) != nil)
	}
	actual, _ := in.pools.LoadOrStore(base, pool)
	return actual.(*http.Transport)
}

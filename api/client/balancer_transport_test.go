package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"

	"github.com/muster-sd/muster/agent/certs/certstest"
)

const webURL = "http://web.service.consul/"

// backend is an instance whose response shows its ID and the request.
type backend struct {
	*httptest.Server
	share               InstanceShare
	requests, connected atomic.Int64
	closed              chan struct{} // receives a value for each closed connection
}

// startBackend starts an instance with a share. With a certificate, it offers HTTP/2.
func startBackend(t testing.TB, id string, share float64, certificate ...tls.Certificate) *backend {
	b := &backend{closed: make(chan struct{}, 1000)}
	b.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b.requests.Add(1)
		body, _ := io.ReadAll(r.Body)
		if r.URL.Path == "/crash" {
			panic(http.ErrAbortHandler)
		}
		fmt.Fprintf(w, "%s %s %s %s", id, r.Proto, r.Host, body)
	}))
	b.Config.ErrorLog = log.New(io.Discard, "", 0)
	b.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			b.connected.Add(1)
		case http.StateClosed:
			b.closed <- struct{}{}
		}
	}
	if certificate != nil {
		b.EnableHTTP2 = true
		b.TLS = &tls.Config{Certificates: certificate, NextProtos: []string{"h2", "http/1.1"}}
		b.StartTLS()
	} else {
		b.Start()
	}
	t.Cleanup(b.Close)
	at := netip.MustParseAddrPort(b.Listener.Addr().String())
	b.share = InstanceShare{ServiceID: id, Address: at.Addr().String(), Port: int(at.Port()), Tier: 1, Share: share}
	return b
}

// refusing returns an instance that refuses connections. Its share is so large that it gets nearly
// all first attempts.
func refusing() InstanceShare {
	return InstanceShare{ServiceID: "dead", Address: "127.0.0.1", Port: 1, Tier: 1, Share: 1e9}
}

func call(c *http.Client, method, url string, body io.Reader) (string, error) {
	request, err := http.NewRequest(method, url, body)
	if err != nil {
		return "", err
	}
	response, err := c.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return strings.TrimSpace(string(text)), err
}

func expectBody(t *testing.T, c *http.Client, url, want string) {
	t.Helper()
	if got, err := call(c, http.MethodGet, url, nil); got != want {
		t.Errorf("%s: got %q, %v, want %q", url, got, err, want)
	}
}

func TestTransportPoolsPerInstance(t *testing.T) {
	pair := certstest.SelfSigned(t, "web.service.consul")
	certificate, err := tls.LoadX509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	trusting := func() *tls.Config { return &tls.Config{RootCAs: poolOf(certificate)} }
	configured := &http.Transport{TLSClientConfig: trusting()}
	//lint:ignore SA1019 many programs still call it
	if err := http2.ConfigureTransport(configured); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		base  *http.Transport
		proto string
	}{
		"plain":          {nil, "HTTP/1.1"},
		"TLS":            {&http.Transport{TLSClientConfig: trusting()}, "HTTP/1.1"},
		"HTTP/2":         {&http.Transport{TLSClientConfig: trusting(), ForceAttemptHTTP2: true}, "HTTP/2.0"},
		"HTTP/2 (x/net)": {configured, "HTTP/2.0"},
	} {
		t.Run(name, func(t *testing.T) {
			url, certificates := webURL, []tls.Certificate(nil)
			if c.base != nil {
				url, certificates = "https://web.service.consul/", []tls.Certificate{certificate}
			}
			x, y := startBackend(t, "x", 0.5, certificates...), startBackend(t, "y", 0.5, certificates...)
			b, agent := newFake(t, x.share, y.share)
			client := &http.Client{Transport: b.Transport(c.base)}
			for range 100 {
				if got, err := call(client, http.MethodGet, url, nil); !strings.HasSuffix(got, c.proto+" web.service.consul") {
					t.Fatalf("got %q, %v", got, err)
				}
			}
			for _, instance := range []*backend{x, y} {
				if requests, conns := instance.requests.Load(), instance.connected.Load(); requests < 15 || conns > 5 {
					t.Errorf("%s got %d of 100 requests over %d connections", instance.share.ServiceID, requests, conns)
				}
			}
			agent.change(func() { agent.shares.Instances = []InstanceShare{y.share} })
			<-x.closed
			conns := y.connected.Load()
			expectBody(t, client, url, "y "+c.proto+" web.service.consul")
			if y.connected.Load() != conns {
				t.Error("the remaining instance has lost its connection")
			}
			b.Close()
			<-y.closed
		})
	}
}

func TestCertificateMustHaveTheServiceName(t *testing.T) {
	load := func(name string) tls.Certificate {
		pair := certstest.SelfSigned(t, name)
		certificate, err := tls.LoadX509KeyPair(pair.Cert, pair.Key)
		if err != nil {
			t.Fatal(err)
		}
		return certificate
	}
	right, wrong := load("web.service.consul"), load("127.0.0.1")
	good, bad := startBackend(t, "good", 1, right), startBackend(t, "bad", 1e9, wrong)
	base := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: poolOf(right, wrong)}}
	b, _ := newFake(t, good.share, bad.share)
	if got, err := call(&http.Client{Transport: b.Transport(base)}, http.MethodPost, "https://web.service.consul", strings.NewReader("order")); !strings.HasPrefix(got, "good") {
		t.Errorf("got %q, %v", got, err)
	}
	b, _ = newFake(t, bad.share)
	_, err := call(&http.Client{Transport: b.Transport(base)}, http.MethodGet, "https://web.service.consul", nil)
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); !ok || bad.requests.Load() > 0 {
		t.Errorf("got %v, and the instance has %d requests", err, bad.requests.Load())
	}
}

// countedBody is a request body that counts calls of Close. It cannot be replayed, and its reads
// fail once it is closed.
type countedBody struct {
	io.Reader
	closes atomic.Int64
	closed chan struct{}
}

func newCountedBody() *countedBody {
	return &countedBody{Reader: strings.NewReader("order"), closed: make(chan struct{})}
}

func (b *countedBody) Read(p []byte) (int, error) {
	if b.closes.Load() > 0 {
		return 0, errors.New("the body is closed")
	}
	return b.Reader.Read(p)
}

func (b *countedBody) Close() error {
	close(b.closed) // a second call panics
	b.closes.Add(1)
	return nil
}

func TestUnsentRequestGoesToAnotherInstance(t *testing.T) {
	live := startBackend(t, "live", 1)
	for name, c := range map[string]struct {
		instances []InstanceShare
		base      *http.Transport
		want      string
	}{
		"another instance": {instances: []InstanceShare{refusing(), live.share}, want: "live HTTP/1.1 web.service.consul order"},
		"all refuse":       {instances: []InstanceShare{refusing()}, want: `service "web": cannot connect to any instance`},
		"no instance":      {want: ErrNoInstances.Error()},
		"DialTLSContext":   {base: &http.Transport{DialTLSContext: new(net.Dialer).DialContext}, want: "does not support"},
	} {
		for _, replayable := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", replayable), func(t *testing.T) {
				b, _ := newFake(t, c.instances...)
				bodies := []*countedBody{newCountedBody()}
				request, _ := http.NewRequest(http.MethodPost, webURL, bodies[0])
				if replayable {
					request.GetBody = func() (io.ReadCloser, error) {
						bodies = append(bodies, newCountedBody())
						return bodies[len(bodies)-1], nil
					}
				}
				response, err := b.Transport(c.base).RoundTrip(request)
				got := []byte(fmt.Sprint(err))
				if err == nil {
					defer response.Body.Close()
					got, _ = io.ReadAll(response.Body)
				}
				if !strings.Contains(string(got), c.want) || err == nil && response.Request != request {
					t.Errorf("got %q, want %q", got, c.want)
				}
				for _, body := range bodies {
					<-body.closed
				}
			})
		}
	}
}

func TestReceivedRequestIsNotRepeated(t *testing.T) {
	x, y := startBackend(t, "x", 0.5), startBackend(t, "y", 0.5)
	b, _ := newFake(t, x.share, y.share)
	client := &http.Client{Transport: b.Transport(nil)}
	for _, method := range []string{http.MethodGet, http.MethodPost} { // on a new connection, net/http repeats neither
		before := x.requests.Load() + y.requests.Load()
		_, err := call(client, method, webURL+"crash", strings.NewReader("order"))
		if received := x.requests.Load() + y.requests.Load() - before; err == nil || received != 1 {
			t.Errorf("%s: got %v after %d requests", method, err, received)
		}
	}
}

// net/http repeats a GET whose reused connection breaks. If the instance is then gone, another one gets the request.
func TestRequestThatNetHTTPRepeatsFindsAnotherInstance(t *testing.T) {
	for method, want := range map[string]string{http.MethodGet: "standby HTTP/1.1 web.service.consul", http.MethodPost: ""} {
		dying, standby := httptest.NewUnstartedServer(nil), startBackend(t, "standby", 0)
		dying.Config.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/last" {
				dying.Listener.Close()
				panic(http.ErrAbortHandler)
			}
		})
		dying.Start()
		defer dying.Close()
		first := standby.share
		first.Port = dying.Listener.Addr().(*net.TCPAddr).Port
		standby.share.Tier = 2
		b, _ := newFake(t, first, standby.share)
		client := &http.Client{Transport: b.Transport(nil)}
		expectBody(t, client, webURL, "")
		if got, err := call(client, method, webURL+"last", nil); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: got %q, %v, want %q", method, got, err, want)
		}
	}
}

// pipes is a dial function for tests in virtual time. A dial to an address that begins with
// "silent" hangs, as if all packets were dropped.
func pipes(ctx context.Context, _, address string) (net.Conn, error) {
	if strings.HasPrefix(address, "silent") {
		select {
		case <-ctx.Done():
		case <-time.After(30 * time.Second):
		}
		return nil, context.DeadlineExceeded
	}
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		_, _ = far.Read(make([]byte, 4096))
		fmt.Fprint(far, "HTTP/1.0 200 OK\r\n\r\n", address)
	}()
	return near, nil
}

func TestSilentHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, agent := newFake(t, serving("silent", 1e9), serving("live", 1))
		client := &http.Client{Transport: b.Transport(&http.Transport{DialContext: pipes})}
		expect := func(want string, wantTime time.Duration) {
			t.Helper()
			began := time.Now()
			if got, err := call(client, http.MethodGet, webURL, nil); got != want || time.Since(began) != wantTime {
				t.Errorf("got %q, %v after %v, want %q after %v", got, err, time.Since(began), want, wantTime)
			}
		}
		expect("live:80", connectTimeout)
		expect("live:80", 0)

		time.Sleep(initialBackoff)
		client.Timeout = connectTimeout / 2
		expect("", client.Timeout)
		time.Sleep(connectTimeout) // the dial outlasts its request
		expect("live:80", 0)

		client.Timeout = 0
		agent.change(func() { agent.shares.Instances = agent.shares.Instances[:1] })
		time.Sleep(time.Second)
		expect("", 30*time.Second) // there is nothing to gain by giving up
	})
}

func TestFailoverSettles(t *testing.T) {
	slow := func(ctx context.Context, network, address string) (net.Conn, error) {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(2 * connectTimeout):
			return pipes(ctx, network, address)
		}
	}
	for name, c := range map[string]struct {
		prefix string
		dial   dialFunc
		want   int // successes among the last 10 of 20 calls
	}{"a silent zone": {"silent", pipes, 9}, "slow connections": {"slow", slow, 5}} {
		synctest.Test(t, func(t *testing.T) {
			instances := []InstanceShare{{Address: "standby", Port: 80, Tier: 2}}
			for i := range 10 {
				instances = append(instances, serving(fmt.Sprint(c.prefix, i), 0.1))
			}
			b, _ := newFake(t, instances...)
			client := &http.Client{Transport: b.Transport(&http.Transport{DialContext: c.dial}), Timeout: 10 * time.Second}
			successes := 0
			for i := range 20 {
				if _, err := call(client, http.MethodGet, webURL, nil); err == nil && i >= 10 {
					successes++
				}
			}
			if successes < c.want {
				t.Errorf("%s: %d of the last 10 calls succeeded", name, successes)
			}
			time.Sleep(time.Minute) // for the last dials
		})
	}
}

func TestProcessThatHangsInTheHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := newFake(t, serving("frozen", 1e9), serving("other", 1))
		errOther := errors.New("the other instance was dialed")
		client := &http.Client{Transport: b.Transport(&http.Transport{DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
			if address != "frozen:80" {
				return nil, errOther
			}
			near, _ := net.Pipe()
			return near, nil
		}})}
		began := time.Now()
		if _, err := call(client, http.MethodGet, "https://web.service.consul", nil); !errors.Is(err, errOther) || time.Since(began) != handshakeTimeout {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
		list, _ := b.instancesOf(t.Context(), name{service: "web"})
		if !list.tiers[0][0].inBackoff() {
			t.Error("the instance does not rest")
		}
	})
}

func TestTimeoutOfTheClientEndsTheAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := newFake(t, serving("silent-1", 1), serving("silent-2", 1))
		request, _ := http.NewRequest(http.MethodGet, webURL, nil)
		timeout := make(chan struct{})
		//lint:ignore SA1019 as an http.Client does
		request.Cancel = timeout
		time.AfterFunc(time.Second/2, func() { close(timeout) })
		if _, err := b.Transport(&http.Transport{DialContext: pipes}).RoundTrip(request); err == nil || strings.Contains(err.Error(), "any instance") {
			t.Errorf("got %v", err)
		}
	})
}

func TestCanceledDialIsNoFailureOfTheInstance(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	in := new(instance)
	if _, err := in.dial(ctx, pipes, "tcp", "silent:80", false); err == nil || in.inBackoff() {
		t.Errorf("got %v, and resting is %t", err, in.inBackoff())
	}
}

func TestDialedAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			address   string
			port      int
			url, want string
		}{
			{"192.0.2.1", 9001, webURL, "192.0.2.1:9001"},
			{"2001:db8::1", 9001, "http://web.service.consul:0", "[2001:db8::1]:9001"},
			{"app.example", 9001, "http://web.service.consul:80", "app.example:80"},
			{"192.0.2.1", 0, webURL, "192.0.2.1:80"},
			{"192.0.2.1", 9001, "http://other.example", "other.example:80"},
			{"192.0.2.1", 9001, "http://proxied.service.consul", "proxy.example:3128"},
		} {
			b, _ := newFake(t, InstanceShare{Address: c.address, Port: c.port, Tier: 1})
			proxy := func(r *http.Request) (*url.URL, error) {
				if host := r.URL.Hostname(); host == "web.service.consul" || host == "other.example" {
					return nil, nil
				}
				return url.Parse("http://proxy.example:3128")
			}
			expectBody(t, &http.Client{Transport: b.Transport(&http.Transport{DialContext: pipes, Proxy: proxy})}, c.url, c.want)
		}
	})
}

func TestDialContext(t *testing.T) {
	live := startBackend(t, "live", 1)
	portless := InstanceShare{ServiceID: "portless", Address: "127.0.0.1", Tier: 1, Share: 1e9}
	direct := live.Listener.Addr().String()
	for _, c := range []struct {
		instances     []InstanceShare
		address, want string
	}{
		{[]InstanceShare{refusing(), portless, live.share}, "db.service.consul", direct},
		{[]InstanceShare{live.share}, "db.service.consul:0", direct},
		{[]InstanceShare{portless}, fmt.Sprint("db.service.consul:", live.share.Port), direct},
		{[]InstanceShare{portless}, "db.service.consul", `"portless" has no port`},
		{nil, direct, direct},
	} {
		b, _ := newFake(t, c.instances...)
		conn, err := b.DialContext(t.Context(), "tcp", c.address)
		got := fmt.Sprint(err)
		if err == nil {
			got = conn.RemoteAddr().String()
			conn.Close()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.address, got, c.want)
		}
	}
}

func poolOf(certificates ...tls.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c.Leaf)
	}
	return pool
}

package check

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/muster-sd/muster/health"
)

var errNotPermitted = errors.New("not permitted")

func TestPermitPrecedesEveryDial(t *testing.T) {
	const target = "192.0.2.1:443"
	for i, d := range []Definition{
		{TCP: target}, {TCP: target, TCPUseTLS: true}, {UDP: target}, {HTTP: "http://" + target}, {HTTP: "https://192.0.2.1/"},
		{GRPC: target + "/web"}, {GRPC: target, GRPCUseTLS: true}, {H2PING: target}, {H2PING: target, H2PingUseTLS: true},
	} {
		d.Interval = MinInterval
		want := Destination{Addr: netip.MustParseAddrPort(target), ConnectOnly: i == 0}
		if got, ok := d.Destination(); !ok || got != want {
			t.Errorf("check %d has the destination %v, want %v", i, got, want)
		}
		for _, refusal := range []error{nil, errNotPermitted} {
			var asked, dialed atomic.Bool
			status := Once(t.Context(), d, Options{
				Guard:   permitFunc(func(to Destination) error { asked.Store(to == want); return refusal }),
				Network: dialFunc(func(context.Context, string, string) (net.Conn, error) { dialed.Store(true); return nil, net.ErrClosed }),
			})
			if status != health.Critical || !asked.Load() || dialed.Load() != (refusal == nil) {
				t.Errorf("check %d with the refusal %v is %s; asked: %t, dialed: %t", i, refusal, status, asked.Load(), dialed.Load())
			}
		}
	}
}

func TestPermitSeesRedirects(t *testing.T) {
	for _, proxy := range []*url.URL{nil, {Scheme: "http", Host: "192.0.2.9:3128"}} {
		var asked []string
		locations := []string{"/again", "http://192.0.2.2/", "http://192.0.2.3/", "/"}
		probe := newHTTPChecker(&Definition{HTTP: "http://192.0.2.1/", Interval: MinInterval}, nil, 4096)
		probe.client.Transport.(guardedTransport).Proxy = http.ProxyURL(proxy)
		status, output := run(t, &dialingChecker{probe, dialer{
			guard: permitFunc(func(to Destination) error {
				if asked = append(asked, fmt.Sprint(to.Addr, to.Redirected)); len(asked) > 3 {
					return errNotPermitted
				}
				return nil
			}),
			fake: dialFunc(func(context.Context, string, string) (net.Conn, error) {
				client, server := net.Pipe()
				location := locations[0]
				locations = append(locations[1:], location)
				go func() {
					defer server.Close()
					_, _ = http.ReadRequest(bufio.NewReader(server))
					fmt.Fprintf(server, "HTTP/1.1 302 Found\r\nLocation: %s\r\n\r\n", location)
				}()
				return client, nil
			}),
		}}, plenty)
		want := []string{"192.0.2.1:80 false", "192.0.2.1:80 false", "192.0.2.2:80 true", "192.0.2.3:80 true"}
		if status != health.Critical || !slices.Equal(asked, want) {
			t.Errorf("with the proxy %v: %s, %q after %q", proxy, status, output, asked)
		}
	}
}

func TestPermitSeesResolvedAddresses(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	own := netip.MustParseAddrPort(l.Addr().String())
	var seen netip.AddrPort
	d := dialer{guard: permitFunc(func(to Destination) error { seen = to.Addr; return nil })}
	conn, err := d.dial(t.Context(), "tcp4", fmt.Sprint("localhost:", own.Port()))
	if err != nil {
		t.Fatal(err)
	}
	if conn.Close(); seen != own {
		t.Errorf("Permit saw %v, want %v", seen, own)
	}
}

func TestPermitSeesHostHeaderThatProxyDials(t *testing.T) {
	for _, c := range []struct{ proxy, scheme, host, refused string }{
		{"http", "http", "192.0.2.2:8500", "192.0.2.2:8500"},
		{"https", "http", "192.0.2.2", "192.0.2.2:80"},
		{"http", "http", "[2001:db8::1]", "[2001:db8::1]:80"},
		{"http", "http", ":8500", "0.0.0.0:8500"},
		{"http", "https", "192.0.2.2", ""},
		{"socks5", "http", "192.0.2.2", ""},
		{"", "http", "192.0.2.2", ""},
	} {
		probe := newHTTPChecker(&Definition{HTTP: c.scheme + "://192.0.2.1/", Header: http.Header{"Host": {c.host}}, Interval: MinInterval}, nil, 4096)
		if c.proxy != "" {
			probe.client.Transport.(guardedTransport).Proxy = http.ProxyURL(&url.URL{Scheme: c.proxy, Host: "192.0.2.9:3128"})
		}
		refused, dialed := "", false
		run(t, &dialingChecker{probe, dialer{
			guard: permitFunc(func(to Destination) error {
				if to.Addr.Addr().String() == "192.0.2.1" {
					return nil
				}
				refused = to.Addr.String()
				return errNotPermitted
			}),
			fake: dialFunc(func(context.Context, string, string) (net.Conn, error) { dialed = true; return nil, net.ErrClosed }),
		}}, plenty)
		if refused != c.refused || dialed != (c.refused == "") {
			t.Errorf("%+v: refused %q, dialed: %t", c, refused, dialed)
		}
	}
}

func TestSharedChecksMarkEveryRequest(t *testing.T) {
	requests := make(chan http.Header, 2)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests <- r.Header; r.URL.Path == "/" {
			http.Redirect(w, r, "/next", http.StatusFound)
		}
	}))
	defer site.Close()
	shared := Options{Guard: permitFunc(func(Destination) error { return nil })}
	d := Definition{HTTP: site.URL, Interval: MinInterval}
	Once(t.Context(), d, Options{})
	if first, second := <-requests, <-requests; FromSharedNode(first) || FromSharedNode(second) {
		t.Errorf("an agent's own check sent %v and %v", first, second)
	}

	d.Header = map[string][]string{strings.ToLower(SharedHeader): {""}, "Connection": {"Upgrade"}}
	Once(t.Context(), d, shared)
	if first, second := <-requests, <-requests; !FromSharedNode(first) || !FromSharedNode(second) || first.Get("Connection") != "Upgrade" {
		t.Errorf("a shared check sent %v and %v", first, second)
	}

	for _, d := range []Definition{
		{Header: map[string][]string{"connection": {"close, x-muster-shared-check"}}},
		{Header: map[string][]string{"Proxy-Connection": {SharedHeader}}},
		{Method: http.MethodConnect},
	} {
		d.HTTP, d.Interval = site.URL+"/next", MinInterval
		if status := Once(t.Context(), d, shared); status != health.Critical || len(requests) > 0 {
			t.Fatalf("%s %v could evade the mark, but is %s", d.Method, d.Header, status)
		}
	}
}

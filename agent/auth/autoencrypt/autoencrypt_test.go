package autoencrypt

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// fixture connects clients to an issuer in memory.
type fixture struct {
	issuer     *Issuer
	config     ClientConfig
	ca         atomic.Pointer[state.CreateCA]
	installed  atomic.Pointer[x509.Certificate]
	distrusted chan struct{}
	dials      atomic.Int64
	// While down is set, connections to the issuer fail. While unreadable is set, queries for the
	// root certificate fail.
	down, unreadable atomic.Bool
}

func (f *fixture) SetIssued(c *tls.Certificate) { f.installed.Store(c.Leaf) }
func (f *fixture) Distrusted() <-chan struct{}  { return f.distrusted }

func newFixture(t testing.TB) *fixture {
	f, log := &fixture{distrusted: make(chan struct{}, 1)}, slog.New(slog.DiscardHandler)
	f.replaceCA(t)
	f.unreadable.Store(true)
	f.issuer = &Issuer{Datacenter: "dc1", Domain: "consul.", State: f, Store: f, Metrics: f, Logger: log}
	f.config = ClientConfig{
		Names:      Names{Node: "n1", DNS: []string{"N1.example."}, IPs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}},
		Datacenter: "dc1", Path: filepath.Join(t.TempDir(), "agent.pem"), Certs: f, Installed: func() {}, Logger: log,
		Pool: f, Dialer: f, Store: f,
	}
	return f
}

func (f *fixture) Count(string)            {}
func (f *fixture) CA() ([]byte, []byte)    { return f.ca.Load().Certificate, f.ca.Load().Key }
func (f *fixture) LiveServerIDs() []string { return []string{"dead", "live"} }

func (f *fixture) DialSigning(ctx context.Context, id string) (net.Conn, error) {
	if f.dials.Add(1); f.down.Load() || id == "dead" {
		return nil, net.ErrClosed
	}
	client, server := net.Pipe()
	go f.issuer.answer(ctx, server)
	return client, nil
}

// Read authorizes all tokens but "weak" and "late" for the issuer, and gives clients the CA's certificate.
func (f *fixture) Read(_ context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	switch {
	case q.(*catalog.CARootQuery).ForNode != "":
		return nil, mvcc.Meta{}, map[string]error{"weak": errors.New("denied"), "late": context.DeadlineExceeded}[o.Token]
	case f.unreadable.Load():
		return nil, mvcc.Meta{}, net.ErrClosed
	}
	return &catalog.CARoot{Certificate: f.ca.Load().Certificate}, mvcc.Meta{}, nil
}

func (f *fixture) replaceCA(t testing.TB) {
	ca, err := generateCA()
	if err != nil {
		t.Fatal(err)
	}
	f.ca.Store(ca)
}

// run starts a client in a synctest bubble, and waits until it is idle.
func (f *fixture) run(t *testing.T) (stop func()) {
	f.installed.Store(nil)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = NewClient(f.config).Run(ctx) })
	synctest.Wait()
	return func() { cancel(); running.Wait() }
}

// renewsWithin advances the bubble's clock, and reports whether the certificate changed.
func (f *fixture) renewsWithin(d time.Duration) bool {
	before := f.installed.Load()
	time.Sleep(d)
	synctest.Wait()
	return !before.Equal(f.installed.Load())
}

func TestCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.run(t)()
		ca, err := parseAuthority(f.CA())
		if err != nil {
			t.Fatal(err)
		}
		c := f.installed.Load()
		got := fmt.Sprintf("%q %v %v %v %v %v %v", c.Subject, c.DNSNames, c.IPAddresses, c.URIs, time.Since(c.NotBefore), c.NotAfter.Sub(c.NotBefore), c.IsCA)
		want := fmt.Sprintf(`"" [localhost n1.example] [127.0.0.1 ::1 192.0.2.1] [%v/agent/client/dc/dc1/id/n1] 1m0s 72h0m0s false`, ca.root.URIs[0])
		if got != want || c.CheckSignatureFrom(ca.root) != nil || !ca.root.NotAfter.Equal(time.Now().AddDate(10, 0, 0)) {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		if info, err := os.Stat(f.config.Path); err != nil || info.Mode() != 0o600 {
			t.Errorf("the stored file: %v, %v", info, err)
		}
	})
}

func TestRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		stop := f.run(t)
		if f.renewsWithin(32*time.Hour) || !f.renewsWithin(8*time.Hour) {
			t.Error("the certificate was not renewed near its half-life")
		}
		stop()
		stored := f.installed.Load()
		if f.run(t)(); !stored.Equal(f.installed.Load()) {
			t.Error("a restart did not keep the valid certificate")
		}

		time.Sleep(2 * leafLifetime)
		f.down.Store(true)
		defer f.run(t)()
		if !stored.Equal(f.installed.Load()) {
			t.Error("the client did not start with its expired certificate")
		}
		for range 20 {
			if before := f.dials.Load(); f.renewsWithin(10*time.Second) || f.dials.Load() == before {
				t.Fatal("no attempt within 10 seconds")
			}
		}
		if f.down.Store(false); !f.renewsWithin(10 * time.Second) {
			t.Error("the certificate was not renewed after the outage")
		}
	})
}

func TestUnusableCertificateIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.run(t)()
		for name, change := range map[string]func(){
			"node name": func() { f.config.Names.Node = "nöde 2/?" },
			"dns_san":   func() { f.config.Names.DNS = nil },
			"ip_san":    func() { f.config.Names.IPs = nil },
			"file":      func() { _ = os.Truncate(f.config.Path, 100) },
		} {
			before := f.installed.Load()
			change()
			if f.run(t)(); f.installed.Load() == nil || before.Equal(f.installed.Load()) {
				t.Errorf("no new certificate after a change of the %s", name)
			}
		}

		defer f.run(t)()
		if f.distrusted <- struct{}{}; !f.renewsWithin(2 * time.Second) {
			t.Error("no new certificate after all servers rejected it")
		}
		f.unreadable.Store(false)
		if f.distrusted <- struct{}{}; f.renewsWithin(2 * checkInterval) {
			t.Error("a certificate of the current CA was replaced")
		}
		if f.replaceCA(t); !f.renewsWithin(2 * checkInterval) {
			t.Error("no new certificate after the CA changed")
		}
	})
}

const roundTrip = 1300 * time.Millisecond // 1.2 s, and some time for the server's work

// distant is a fixture whose server is one roundTrip away.
type distant struct {
	*fixture
	t *testing.T
}

func (d distant) DialSigning(ctx context.Context, _ string) (net.Conn, error) {
	if !backoff.Sleep(ctx, 3*roundTrip) {
		return nil, ctx.Err()
	}
	client, server := net.Pipe()
	time.AfterFunc(roundTrip, func() { d.issuer.answer(d.t.Context(), server) })
	return client, nil
}

func (d distant) Read(ctx context.Context, _ mvcc.ReadOptions, _ any) (any, mvcc.Meta, error) {
	if !backoff.Sleep(ctx, roundTrip) {
		return nil, mvcc.Meta{}, ctx.Err()
	}
	return &catalog.CARoot{Certificate: d.ca.Load().Certificate}, mvcc.Meta{}, nil
}

func TestDistantServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.config.Dialer, f.config.Store = distant{f, t}, distant{f, t}
		defer f.run(t)()
		if time.Sleep(5 * roundTrip); f.installed.Load() == nil {
			t.Fatal("the first request got no certificate")
		}
		if f.replaceCA(t); !f.renewsWithin(2 * checkInterval) {
			t.Error("no new certificate after the CA changed")
		}
	})
}

func TestRequestWaitsForTheCA(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.ca.Store(&state.CreateCA{})
		if _, err := NewClient(f.config).fetch(t.Context()); err == nil || !strings.Contains(err.Error(), "does not exist yet") {
			t.Errorf("got %v", err)
		}
		defer f.run(t)()
		if f.replaceCA(t); !f.renewsWithin(caPollInterval) {
			t.Error("the pending request was not signed")
		}
	})
}

func TestRejectedRequests(t *testing.T) {
	f := newFixture(t)
	cases := map[string]string{
		`{"Node": "n", "Token": "weak"}`:                                             "denied",
		`{"Node": "n", "Token": "late"}`:                                             "no cluster leader",
		`{"Node": "n", "DNS": ["*.example", "server.example", "client.dc1.consul"]}`: "P-256",
		`{"Node": "n", "IPs": [""]}`:                                                 "empty address",
		`{}`:                                                                         "the node name has 0 bytes",
		`GET /`:                                                                      "cannot read",

		`{"Node": "` + strings.Repeat("n", maxMessage):                        "limit of 65536 bytes",
		`{"Node": "n", "DNS": ["a"` + strings.Repeat(`,"a"`, maxNames) + `]}`: "101 names",
	}
	for _, name := range []string{
		"server.dc1.consul", "server.dc2.consul", "SERVER.dc1.Consul.", "*.dc1.consul", "server.*.consul", "*.*.consul", "*.consul",
		"s*.dc1.consul", "server.dc1.*", "*", "server.dc1.consul..", " server.dc1.consul", "ſerver.dc1.consul", "",
	} {
		cases[fmt.Sprintf(`{"Node": "n", "DNS": ["a", %q]}`, name)] = fmt.Sprintf("%q", name)
	}
	for text, want := range cases {
		if _, _, err := f.issuer.issue(t.Context(), strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got %v, want %q", text, err, want)
		}
	}
}

func TestForeignCAIsRejected(t *testing.T) {
	files := certstest.NewAuthority(t, "other")
	ca, err := certs.ReadCertificate(files.Cert, files.Key)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := parseAuthority(ca.Leaf.Raw, nil); err == nil || !strings.Contains(err.Error(), "not generated for auto_encrypt") {
		t.Errorf("got %v", err)
	}
}

func FuzzNames(f *testing.F) {
	f.Add("*.dc1.consul")
	f.Add("server.dc1.consul\x00.example")
	f.Add("web.service.consul")
	f.Fuzz(func(t *testing.T, name string) {
		n := Names{Node: "n", DNS: []string{name}}
		c := x509.Certificate{DNSNames: n.dnsNames()}
		matches := func(dc string) bool { return c.VerifyHostname("server."+dc+".consul") == nil }
		if n.check("consul.") == nil && slices.ContainsFunc(append(strings.Split(name, "."), "dc1"), matches) {
			t.Errorf("%q is accepted and matches a server name", name)
		}
	})
}

package listen

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/certs/certstest"
)

// A client that does not finish its handshake delays no other client.
func TestHandshakesOfHTTPS(t *testing.T) {
	own := certstest.NewAuthority(t, "ca").Issue(t, "server")
	pair, err := certs.ReadCertificate(own.Cert, own.Key)
	if err != nil {
		t.Fatal(err)
	}
	server := &tls.Config{Certificates: []tls.Certificate{*pair}}
	serve := func(timeout time.Duration) (net.Listener, <-chan net.Conn) {
		t.Helper()
		handedIn := listenLocal(t)
		sockets := &Sockets{HTTPS: []net.Listener{handedIn}}
		security := TLS{Config: func() *tls.Config { return server }, Timeout: timeout, Logger: slog.New(slog.DiscardHandler)}
		if err := sockets.open(Config{TLS: security}); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := sockets.Close(); err != nil {
				t.Error(err)
			}
		})
		return handedIn, acceptAll(sockets.HTTPS[0])
	}
	patient, accepted := serve(time.Minute)
	dial(t, patient) // connect, and send nothing
	open := func() *tls.Conn {
		t.Helper()
		conn := tls.Client(dial(t, patient), &tls.Config{InsecureSkipVerify: true})
		if err := conn.Handshake(); err != nil {
			t.Fatal(err)
		}
		return conn
	}
	open()
	if _, ok := (<-accepted).(*tls.Conn); !ok {
		t.Error("what is accepted is no TLS connection")
	}
	hasty, _ := serve(time.Millisecond)
	if _, err := io.ReadAll(dial(t, hasty)); err != nil {
		t.Errorf("who says nothing is not cut off in order: %v", err)
	}
}

// HTTPS and DNS-over-TLS connections are closed if, and only if, new settings reject them.
func TestNewSettingsApplyToOpenConnections(t *testing.T) {
	ca, other := certstest.NewAuthority(t, "ca"), certstest.NewAuthority(t, "other")
	now := time.Now()
	own, shortLived := ca.Issue(t, "server"), ca.Issue(t, "client", certstest.Until(now.Add(time.Hour)))
	pair, err := certs.ReadCertificate(shortLived.Cert, shortLived.Key)
	if err != nil {
		t.Fatal(err)
	}
	https, dns := (*certs.Store).HTTPS, (*certs.Store).DNS
	for _, c := range []struct {
		name   string
		config func(*certs.Store) *tls.Config
		verify bool
		change func(*certs.Settings)
		closed bool
	}{
		{"unchanged", https, true, func(*certs.Settings) {}, false},
		{"verify_incoming", https, false, func(s *certs.Settings) { s.VerifyIncoming = true }, true},
		{"CA removed", https, true, func(s *certs.Settings) { s.CAFile = other.Cert }, true},
		{"cipher suite", https, false, func(s *certs.Settings) { s.CipherSuites = []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384} }, true},
		{"DNS needs no certificate", dns, false, func(s *certs.Settings) { s.VerifyIncoming = true }, false},
		{"DNS version", dns, false, func(s *certs.Settings) { s.MinVersion = tls.VersionTLS13 }, true},
	} {
		socket := listenLocal(t)
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(now)) // the certificates use the real clock
			settings := certs.Settings{CAFile: ca.Cert, CertFile: own.Cert, KeyFile: own.Key, VerifyIncoming: c.verify}
			store, err := certs.Open(certs.Config{HTTPS: settings}, nil)
			if err != nil {
				t.Fatal(err)
			}
			near, far := net.Pipe()
			defer near.Close()
			pipe := pipeListener{socket, make(chan net.Conn, 1)}
			pipe.conns <- far
			l := secure(pipe, TLS{Config: func() *tls.Config { return c.config(store) }, Timeout: time.Minute, Logger: slog.New(slog.DiscardHandler)})
			defer l.Close()
			client := tls.Client(near, &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, Certificates: []tls.Certificate{*pair}})
			ended := make(chan error, 1)
			go func() { _, err := client.Read(make([]byte, 1)); ended <- err }()
			if _, err := l.Accept(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Hour) // the client certificate expires
			c.change(&settings)
			if err := store.Reload(certs.Config{HTTPS: settings}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Second)
			if closed := len(ended) > 0; closed != c.closed {
				t.Errorf("%s: closed is %t", c.name, closed)
			}
		})
	}
}

// pipeListener accepts connections from a channel.
type pipeListener struct {
	net.Listener
	conns chan net.Conn
}

func (l pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l.conns; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Close() error { close(l.conns); return l.Listener.Close() }

// A handshake that has begun is completed after StopAccepting, and a silent client delays the end only briefly.
func TestStopAcceptingFinishesHandshakes(t *testing.T) {
	own := certstest.NewAuthority(t, "ca").Issue(t, "server")
	pair, err := certs.ReadCertificate(own.Cert, own.Key)
	if err != nil {
		t.Fatal(err)
	}
	config, unused := &tls.Config{Certificates: []tls.Certificate{*pair}, SessionTicketsDisabled: true}, listenLocal(t)
	for _, silent := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			raw := pipeListener{unused, make(chan net.Conn)}
			l := secure(raw, TLS{Config: func() *tls.Config { return config }, Timeout: time.Hour, Logger: slog.New(slog.DiscardHandler)})
			defer l.cancel()
			accepted := make(chan int)
			go func() {
				count := 0
				for _, err := l.Accept(); err == nil; _, err = l.Accept() {
					count++
				}
				accepted <- count
			}()
			near, far := net.Pipe()
			raw.conns <- far
			l.StopAccepting()
			began, want, wantTime := time.Now(), 0, handshakeGrace
			if !silent {
				want, wantTime = 1, handshakeGrace/2
				time.Sleep(wantTime)
				if err := tls.Client(near, &tls.Config{InsecureSkipVerify: true}).Handshake(); err != nil {
					t.Error(err)
				}
			}
			if got := <-accepted; got != want || time.Since(began) != wantTime {
				t.Errorf("accepted %d connections in %v, want %d in %v", got, time.Since(began), want, wantTime)
			}
		})
	}
}

package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/internal/testenv"
)

// renewalRig has a server, and a dialer whose gossip key a test can change.
type renewalRig struct {
	*node
	*Renewer
	security *atomic.Pointer[Security]
	key      atomic.Pointer[[]byte]
	down     atomic.Bool // makes dials fail
}

func newRenewalRig(t *testing.T, s Security) *renewalRig {
	r := new(renewalRig)
	r.node, r.security = startSecured(t, s)
	r.mux.etcd.served.Store(true)
	r.key.Store(&oldKey)
	d := dialer(r.mux, blue)
	d.Keys = keys(func(string) []byte { return *r.key.Load() })
	d.Net = func(ctx context.Context, address string) (net.Conn, error) {
		if r.down.Load() {
			return nil, errors.New("no route to host")
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	r.Renewer = NewRenewer(d)
	return r
}

// open returns a connection that the server has begun to track.
func (r *renewalRig) open(t *testing.T, protocol byte) *renewable {
	conn, err := r.Dial(t.Context(), protocol, "a", 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	for c := range r.conns.Range {
		if c.(*renewable).Conn == conn {
			return c.(*renewable)
		}
	}
	t.Fatal("the connection is not tracked")
	return nil
}

// survives reports whether the server would keep c open under the settings s.
func (r *renewalRig) survives(c *renewable, s Security) bool {
	credentials, _ := r.mux.renewable.Load(c.session)
	return s.recheck(*credentials.(*atomic.Pointer[caller]).Load()) == nil
}

func TestRenewal(t *testing.T) {
	rotated := Security{Key: &KeyPolicy{Keys: [][]byte{newKey}}}
	for name, c := range map[string]struct {
		key                       []byte
		down, unknown             bool
		survives, retriesTheRelay bool
	}{
		"the new key":            {key: newKey, survives: true},
		"a key the server lacks": {key: wrongKey},
		"no key":                 {},
		"an unknown session":     {key: newKey, unknown: true},
		"no response":            {key: newKey, down: true, retriesTheRelay: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRenewalRig(t, Security{Key: &KeyPolicy{Keys: [][]byte{newKey, oldKey}, UnprovenClients: true}})
			raft, relayed, other := r.open(t, ProtocolRaft), r.open(t, ProtocolEtcd), r.open(t, ProtocolEtcd)
			r.key.Store(&c.key)
			r.down.Store(c.down)
			if c.unknown {
				raft.session[0]++
				relayed.session[0]++
			}
			r.renew(t.Context(), []*renewable{raft, relayed}, 1)
			if c.retriesTheRelay {
				if _, isOpen := r.conns.Load(raft); !isOpen {
					t.Error("one attempt without an answer has closed the Raft connection")
				}
				r.renew(t.Context(), []*renewable{raft, relayed}, 1)
			}
			if _, isOpen := r.conns.Load(raft); isOpen != c.survives {
				t.Errorf("the Raft connection is open: %t", isOpen)
			}
			if _, isOpen := r.conns.Load(relayed); !isOpen || (relayed.changes == 0) != c.retriesTheRelay {
				t.Errorf("the relayed connection is open: %t, and has seen %d changes", isOpen, relayed.changes)
			}
			if !c.unknown && (r.survives(raft, rotated) != c.survives || r.survives(relayed, rotated) != c.survives) {
				t.Errorf("the connections survive the rotation: want %t", c.survives)
			}
			if r.survives(other, rotated) {
				t.Error("a connection that the request has not named survives the rotation")
			}
		})
	}
}

// The server has only a certificate, as after the first step of enabling TLS.
func TestRenewalPresentsACertificate(t *testing.T) {
	ca := certstest.NewAuthority(t, "ca")
	own := ca.Issue(t, "agent")
	open := func(verifyOutgoing, verifyIncoming bool) *certs.Store {
		s, err := certs.Open(certs.Config{Internal: certs.Settings{
			CAFile: ca.Cert, CertFile: own.Cert, KeyFile: own.Key, VerifyOutgoing: verifyOutgoing, VerifyIncoming: verifyIncoming,
		}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	lenient, strict := SecuredBy(open(false, false)), SecuredBy(open(true, true))
	lenient.Key = &KeyPolicy{Keys: [][]byte{oldKey}}
	strict.Key = lenient.Key
	r := newRenewalRig(t, lenient)
	relayed := r.open(t, ProtocolEtcd)
	if r.survives(relayed, strict) {
		t.Fatal("a connection without a certificate survives verify_incoming")
	}
	r.dialer.Certs = open(true, false)
	if r.renew(t.Context(), []*renewable{relayed}, 1); !r.survives(relayed, strict) {
		t.Error("the renewed connection does not survive verify_incoming")
	}
}

// The key is removed before the dialer's renewal gets through.
func TestLateRenewalKeepsTheConnection(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	r := newRenewalRig(t, Security{Key: &KeyPolicy{Keys: [][]byte{oldKey}}})
	go r.Run(t.Context())
	renewed := r.open(t, ProtocolEtcd)
	left, err := r.dialer.Dial(t.Context(), ProtocolEtcd, "a", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer left.Close()
	r.security.Store(&Security{Key: &KeyPolicy{Keys: [][]byte{newKey}}})
	r.key.Store(&newKey)
	r.down.Store(true)
	r.Renew()
	defer time.AfterFunc(1200*time.Millisecond, func() { r.down.Store(false) }).Stop()
	_ = left.SetDeadline(time.Now().Add(limit))
	if _, err := io.Copy(io.Discard, left); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("a connection that was not renewed stays open")
	}
	_ = renewed.SetDeadline(time.Now().Add(200 * time.Millisecond))
	if _, err := renewed.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the renewed connection has ended: %v", err)
	}
}

package rpc

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/transport/listen"
	"github.com/muster-sd/muster/internal/loop"
)

// A server closes a connection whose gossip key or certificate it no longer accepts. Raft
// connections and relayed connections cannot be replaced without an election or a suspended
// application, so their dialer *renews* them instead. It opens a connection of [protocolRenew] with
// its current credentials, and names its older connections. The server then judges those
// connections by the new credentials.
//
//	request   [count 2][session ID 16]…
//	response  [renewed 1]…

// sessionID names a TLS connection. Only the connection's two ends know it.
type sessionID [16]byte

// sessionLabel is an input of a sessionID, and so is part of the wire format.
const sessionLabel = "EXPERIMENTAL muster session"

// sessionOf returns the ID of a connection. The boolean is false if conn does not use TLS.
func sessionOf(conn net.Conn) (id sessionID, ok bool) {
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return id, false
	}
	state := secure.ConnectionState()
	material, err := state.ExportKeyingMaterial(sessionLabel, nil, len(id))
	copy(id[:], material)
	return id, err == nil
}

// Renewer dials Raft connections and relayed connections, and renews them after the agent's
// credentials have changed.
type Renewer struct {
	dialer  Dialer
	changes atomic.Uint64 // the number of calls of Renew
	due     chan struct{}
	conns   sync.Map // has a *renewable as the key for each open TLS connection
}

type renewable struct {
	net.Conn
	server  string
	session sessionID
	isRaft  bool
	changes uint64 // the value of [Renewer.changes] when the connection last presented credentials
	retried bool   // whether the last attempt to renew the connection got no answer
}

// NewRenewer returns a Renewer that dials with d. The caller must call [Renewer.Run].
func NewRenewer(d Dialer) *Renewer { return &Renewer{dialer: d, due: make(chan struct{}, 1)} }

// Dial is like [Dialer.Dial].
func (r *Renewer) Dial(ctx context.Context, protocol byte, id string, timeout time.Duration) (net.Conn, error) {
	changes := r.changes.Load()
	conn, err := r.dialer.Dial(ctx, protocol, id, timeout)
	session, ok := sessionOf(conn)
	if !ok {
		return conn, err
	}
	c := &renewable{server: id, session: session, isRaft: protocol == ProtocolRaft, changes: changes}
	c.Conn = listen.AfterClose(conn, func() { r.conns.Delete(c) })
	r.conns.Store(c, nil)
	if changes != r.changes.Load() {
		r.wake()
	}
	return c.Conn, nil
}

// Encrypts reports whether a connection to a server is encrypted, and authenticates that server.
func (r *Renewer) Encrypts(id string) bool {
	return r.dialer.Certs.Outgoing() != nil || r.dialer.Keys.KeyFor(id) != nil
}

// Renew schedules the renewal of all open connections.
func (r *Renewer) Renew() {
	r.changes.Add(1)
	r.wake()
}

func (r *Renewer) wake() { loop.Wake(r.due) }

// Run renews connections until ctx is done.
func (r *Renewer) Run(ctx context.Context) error {
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.due:
		case <-retry:
		}
		changes, byServer := r.changes.Load(), map[string][]*renewable{}
		for key := range r.conns.Range {
			if c := key.(*renewable); c.changes < changes {
				byServer[c.server] = append(byServer[c.server], c)
			}
		}
		var servers sync.WaitGroup
		for _, conns := range byServer {
			servers.Go(func() {
				for batch := range slices.Chunk(conns, maxRenewals) {
					r.renew(ctx, batch, changes)
				}
			})
		}
		servers.Wait()
		if len(byServer) > 0 {
			retry = time.After(renewalRetry) // the next round finds the connections that remain
		}
	}
}

// renew renews connections to one server. It closes a Raft connection that the server refuses, or
// that gets no answer twice, because that server may lack the new key, and must then get no more
// log entries. A relayed connection stays open until the server or the relay closes it.
func (r *Renewer) renew(ctx context.Context, conns []*renewable, changes uint64) {
	renewed, err := r.request(ctx, conns)
	refusal, isRefused := errors.AsType[*HandshakeError](err)
	mayRetry := err != nil && (!isRefused || refusal.Status == StatusBusy)
	for i, c := range conns {
		if c.isRaft && (err != nil || renewed[i] == 0) && (!mayRetry || c.retried) {
			_ = c.Close()
		}
		if c.retried = mayRetry; !mayRetry {
			c.changes = changes
		}
	}
}

// request sends one request, and returns the server's response.
func (r *Renewer) request(ctx context.Context, conns []*renewable) ([]byte, error) {
	conn, err := r.dialer.Dial(ctx, protocolRenew, conns[0].server, CallDialTimeout)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if _, isTLS := sessionOf(conn); !isTLS {
		return make([]byte, len(conns)), nil // session IDs are secret
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_ = conn.SetDeadline(time.Now().Add(HandshakeTimeout))
	request := binary.BigEndian.AppendUint16(nil, uint16(len(conns)))
	for _, c := range conns {
		request = append(request, c.session[:]...)
	}
	renewed := make([]byte, len(conns))
	if _, err = conn.Write(request); err == nil {
		_, err = io.ReadFull(conn, renewed)
	}
	return renewed, err
}

// serveRenewal reads a request from peer, and gives peer's credentials to the connections that the
// request names, if the credentials are valid and carry the privileges that a connection has.
func (m *Mux) serveRenewal(conn net.Conn, peer caller, security Security) {
	var count uint16
	if binary.Read(conn, binary.BigEndian, &count) != nil || count > maxRenewals {
		return
	}
	sessions, renewed := make([]sessionID, count), make([]byte, count)
	if binary.Read(conn, binary.BigEndian, sessions) != nil {
		return
	}
	for i, session := range sessions {
		if found, ok := m.renewable.Load(session); ok {
			current := found.(*atomic.Pointer[caller])
			next := *current.Load()
			next.conn, next.established, next.key = peer.conn, peer.established, peer.key
			if security.recheck(next) == nil {
				current.Store(&next)
				renewed[i] = 1
			}
		}
	}
	_, _ = conn.Write(renewed)
}

package zookeeper

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/internal/audit"
	"github.com/muster-sd/muster/kv/znode"
)

const passwordBytes = 16

// handshake creates or resumes a session. It tells the client that its session has expired only if
// the Connect command in the Raft log had that result. Any other failure closes the connection
// without a reply, so that the client tries another server.
//
// The handshake ignores the last zxid that the client has seen. The server replies only after it
// has applied the log entry that creates or resumes the session. Every change that the client can
// have seen precedes that entry, so the server cannot show the client older data.
func (c *conn) handshake() error {
	h, err := c.readHandshake()
	if err != nil {
		return err
	}
	config := &c.server.config
	if err := config.Store.Trusted(); err != nil {
		return err
	}
	c.credentials.Store(socketCredentials(c.socket))
	c.timeout = min(max(time.Duration(h.Timeout)*time.Millisecond, config.MinSessionTimeout), config.MaxSessionTimeout)
	if h.Session == 0 {
		tree, _ := c.server.hub.current()
		if err := c.server.abandoned.admit(c.socket.RemoteAddr(), tree); err != nil {
			return err
		}
		h.Password = make([]byte, passwordBytes)
		rand.Read(h.Password)
	}
	if err := c.connect(h); err != nil {
		return err
	}
	if c.session.ID == 0 {
		c.auditSession("connect", h.Session, audit.Denied) // the session has expired, or the password is wrong
		c.reportFailure(fmt.Errorf("its session has expired; it requests a timeout of %d ms, and the server grants %v", h.Timeout, c.timeout))
		c.out.Handshake(jute.Handshake{Password: make([]byte, passwordBytes), Short: h.Short})
		c.flush()
		return errSessionEnded
	}
	if !c.server.hub.attach(c) {
		return errSessionEnded
	}
	if err := c.confirmSession(); err != nil {
		return err
	}
	c.auditSession("connect", c.session.ID, audit.OK)
	c.out.Handshake(jute.Handshake{Timeout: int32(c.timeout.Milliseconds()), Session: c.session.ID, Password: h.Password, Short: h.Short})
	return nil
}

func (c *conn) readHandshake() (jute.Handshake, error) {
	for {
		frame, err := c.in.Next(maxHandshakeBytes)
		if frame != nil {
			return jute.DecodeHandshake(frame)
		}
		if err == nil {
			err = c.in.Fill()
		}
		if err != nil {
			return jute.Handshake{}, err
		}
	}
}

// connect creates or resumes the session through the Raft log, which also counts as a renewal. It
// gives up early enough that the client can still resume its session at another server.
func (c *conn) connect(h jute.Handshake) error {
	ctx, cancel := context.WithTimeout(c.ctx, c.leaderTimeout())
	defer cancel()
	hash := sha256.Sum256(h.Password)
	c.passwordHash = hash[:]
	c.renewal.acknowledged.Store(new(time.Now()))
	ref, err := c.server.config.Store.Connect(ctx, &znode.Connect{
		ID: h.Session, PasswordHash: c.passwordHash, Timeout: c.timeout.Milliseconds(),
		Server: c.server.config.Node, Client: c.socket.RemoteAddr().String(),
	})
	if err != nil {
		return fmt.Errorf("cannot establish a session: %w", err)
	}
	c.session = *ref
	return c.server.hub.await(ctx, ref.Epoch)
}

// leaderTimeout returns how long a handshake or a renewal waits for the leader. It is a third of
// the session timeout, which is also how long clients wait for the reply to a ping.
func (c *conn) leaderTimeout() time.Duration { return c.timeout / 3 }

// requestTimeout is how long a write or a sync waits for the leader.
func (c *conn) requestTimeout() time.Duration { return 2 * c.timeout / 3 }

// confirmSession waits until the session is certain to last for another three quarters of its timeout,
// and returns an error if it cannot confirm that. It must be called before a reply is sent.
//
// A client stops relying on its locks after two thirds of the timeout without a reply. It therefore
// stops before its session can expire and its locks can pass to another client.
func (c *conn) confirmSession() error {
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	if err := c.server.renewer.confirm(c); err != nil {
		return err
	}
	return c.server.config.Store.Trusted()
}

var errLeaderLate = errors.New("the leader did not answer within two thirds of the session timeout")

// callLeader runs request, which returns a zxid, and waits until this server's tree has reached
// that zxid.
//
// It closes the connection after requestTimeout, so that the client can try another server. The
// client might not time out by itself, because it can still receive notifications.
func (c *conn) callLeader(request func() (zxid int64, err error)) error {
	if err := c.confirmSession(); err != nil {
		return err
	}
	defer time.AfterFunc(c.requestTimeout(), func() { c.close(errLeaderLate) }).Stop()
	zxid, err := request()
	if err == nil {
		err = c.server.hub.await(c.ctx, zxid)
	}
	if err != nil {
		return err
	}
	return c.confirmSession()
}

func (c *conn) closeSession(r *jute.Request) error {
	c.closing.Store(true)
	ctx, cancel := context.WithTimeout(c.ctx, c.timeout)
	defer cancel()
	written, err := c.server.config.Store.Close(ctx, &znode.Close{Session: c.session, PasswordHash: c.passwordHash})
	if err == nil {
		err = c.server.hub.await(ctx, written.Zxid)
	}
	if err != nil {
		return err
	}
	c.auditSession(r.Opcode.String(), c.session.ID, audit.OK)
	c.reply(r.Header, written.Outcomes[0].Code)
	return errSessionEnded
}

func (c *conn) epochEnded() { c.interrupt(errSessionEnded) }

// interrupt closes the connection. It does nothing if the client has sent closeSession, so that
// this request can still complete.
func (c *conn) interrupt(cause error) {
	if !c.closing.Load() {
		c.close(cause)
	}
}

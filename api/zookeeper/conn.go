package zookeeper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/limit/fair"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/kv/znode"
)

// conn is a client's connection. One goroutine executes its requests in order.
type conn struct {
	server *Server
	socket net.Conn
	input  *lookahead
	// ctx is canceled when the connection ends. close cancels it, and can be called from any
	// goroutine without blocking.
	ctx   context.Context
	close context.CancelCauseFunc

	// The handshake sets session, passwordHash and timeout.
	session      znode.SessionRef
	passwordHash []byte
	timeout      time.Duration

	credentials atomic.Pointer[credentials]
	renewal     renewal
	watcher     watcher
	submitted   atomic.Pointer[proposal]
	established atomic.Bool // the handshake has succeeded
	closing     atomic.Bool // the client has asked to end its session

	// The following fields, up to outMu, are used only by the connection's own goroutine.
	in     jute.Reader
	writes writeQueue
	nonce  string // nonce of the unanswered SASL challenge, if any
	// request is the memory reservation for a large request that is being received or executed.
	request *memory.Reservation
	// received is when the current requests were read.
	received   time.Time
	replyingTo jute.Opcode

	// outMu guards out and writes to the socket. A goroutine that also needs the hub's lock must
	// acquire outMu first.
	outMu sync.Mutex
	out   jute.Encoder
}

// errSessionEnded is the reason for closing a connection whose session was closed, has expired, or
// has moved to another connection.
var errSessionEnded = errors.New("the session has ended or moved")

func (s *Server) serveConn(ctx context.Context, socket net.Conn) {
	s.counters.connections.Add(1)
	defer s.counters.connections.Add(-1)
	c := &conn{server: s, socket: socket}
	c.input = newLookahead(socket, c.heard)
	c.ctx, c.close = context.WithCancelCause(context.WithValue(ctx, fair.SourceKey{}, socket.RemoteAddr().String()))
	context.AfterFunc(c.ctx, c.closeSocket)
	c.close(c.serve())
	c.releaseRequest()
	s.hub.detach(c)
	if c.session.ID != 0 && !c.closing.Load() {
		s.abandoned.record(socket.RemoteAddr(), c.session, c.timeout)
	}

	err := context.Cause(c.ctx)
	_, network := errors.AsType[*net.OpError](err)
	if network || ctx.Err() != nil || errors.Is(err, io.EOF) || errors.Is(err, errSessionEnded) || errors.Is(err, errSilent) {
		return
	}
	s.counters.dropped.Add(1)
	s.closeWarnings.Do(func() { c.warn(incident.ClientFailed, "closed a ZooKeeper connection", err) })
}

func (c *conn) warn(kind incident.Kind, message string, err error) {
	c.server.config.Logger.Warn(message, "from", c.socket.RemoteAddr().String(), "session", fmt.Sprintf("%#x", c.session.ID), "error", err, kind.Attr())
}

// serve handles the connection until it must be closed, and returns the reason.
func (c *conn) serve() error {
	c.in.From = c.input
	c.socket.SetDeadline(time.Now().Add(handshakeTimeout))
	for len(c.in.Buffered()) < wordBytes {
		if err := c.in.Fill(); err != nil {
			return err
		}
	}
	if text, ok := c.fourLetterWord(string(c.in.Buffered()[:wordBytes])); ok {
		io.WriteString(c.socket, text)
		return io.EOF
	}
	c.input.watch(c.interrupt)
	defer c.input.stop()
	err := c.handshake()
	if err == nil {
		c.socket.SetDeadline(time.Time{})
		c.established.Store(true)
		c.server.tasks.Go(c.guardSession)
	}
	for err == nil {
		if err = c.executeBuffered(); err == nil {
			err = c.fill()
		}
	}
	return err
}

// executeBuffered executes the requests that have arrived, and sends their replies.
func (c *conn) executeBuffered() error {
	c.received = time.Now()
	requests := 0
	defer func() {
		if requests > 0 {
			c.releaseRequest()
		}
		c.flush()
		c.server.counters.finished(requests, time.Since(c.received))
	}()
	var r jute.Request
	for {
		frame, err := c.in.Next(c.server.config.MaxRequestBytes)
		if err != nil {
			return fmt.Errorf("%w (zookeeper.max_request_bytes)", err)
		}
		if frame == nil {
			return c.commit()
		}
		if err := c.reserveParts(frame); err != nil {
			return err
		}
		if err := r.Decode(frame); err != nil {
			return err
		}
		requests++
		c.request.Received()
		c.server.counters.received.Add(1)
		c.server.renewer.schedule(c)
		if err := c.execute(&r); err != nil {
			return err
		}
	}
}

// execute handles one request. It only queues a write, unless the queue is then full. Before any
// other request, it commits the queued writes, so that requests take effect in order.
func (c *conn) execute(r *jute.Request) error {
	if r.Opcode.Writes() {
		if c.queueWrite(r); !c.writes.full() {
			return nil
		}
		return c.commit()
	}
	if err := c.commit(); err != nil {
		return err
	}
	if err := c.confirmSession(); err != nil {
		return err
	}
	switch r.Opcode {
	case jute.Exists, jute.GetData, jute.GetChildren, jute.GetChildren2, jute.GetACL, jute.GetAllChildrenNumber:
		c.read(r)
	case jute.MultiRead:
		c.multiRead(r)
	case jute.GetEphemerals:
		c.getEphemerals(r)
	case jute.AddWatch:
		c.addWatch(r)
	case jute.CheckWatches, jute.RemoveWatches:
		c.findWatches(r)
	case jute.SetWatches, jute.SetWatches2:
		c.setWatches(r)
	case jute.Ping:
		c.refreshToken()
		c.reply(jute.Header{Xid: xidPing, Opcode: jute.Ping}, znode.OK)
	case jute.Sync:
		if err := c.sync(); err != nil {
			return err
		}
		c.beginReply(r.Header, nil)
		c.out.String(r.Path)
		c.endReply(znode.OK)
	case jute.WhoAmI:
		c.whoAmI(r)
	case jute.SASL:
		return c.sasl(r)
	case jute.Auth:
		return c.authenticate(r)
	case jute.CloseSession:
		return c.closeSession(r)
	case jute.Reconfig:
		c.reply(r.Header, znode.ReconfigDisabled)
	default:
		c.reply(r.Header, znode.Unimplemented)
		return fmt.Errorf("%w: unknown opcode %d", jute.ErrMalformed, r.Opcode)
	}
	return nil
}

// xidPing identifies the reply to a ping.
const xidPing = -2

// sync waits until the tree that this server's connections read contains every write that was
// committed before the call.
func (c *conn) sync() error {
	return c.callLeader(func() (int64, error) { return c.server.config.Store.Sync(c.ctx) })
}

// beginReply locks the output, starts a reply, and returns the version of the tree that the reply
// must describe. The notifications for changes up to that version are sent before the reply, and
// all later ones after it. The caller must finish with endReply or endReplyWith.
//
// If watch is not nil, it runs under the hub's lock, so a watch that it adds misses no event.
func (c *conn) beginReply(to jute.Header, watch func(*znode.Table)) *znode.Table {
	c.outMu.Lock()
	h := c.server.hub
	h.mu.Lock()
	tree := h.tree
	if watch != nil {
		watch(tree)
	}
	notifications := c.watcher.take()
	h.mu.Unlock()
	c.appendNotifications(notifications)
	c.out.BeginReply(to.Xid, tree.Zxid())
	c.replyingTo = to.Opcode
	return tree
}

// endReply completes the reply and unlocks the output.
func (c *conn) endReply(code znode.Code) {
	c.out.EndReply(code)
	if len(c.out.Bytes) >= flushBytes {
		c.send()
	}
	c.outMu.Unlock()
	c.server.config.Port.Measure(c.replyingTo.String(), c.received, code != znode.OK)
	if code == znode.NoAuth {
		c.reportFailure(errNoAuth)
	}
}

var errNoAuth = errors.New("NoAuth: the znode's ACL or the token does not allow the request")

func (c *conn) reportFailure(err error) {
	c.server.config.Port.Failed(c.socket.RemoteAddr().String(), err)
}

// reply appends a reply without a body.
func (c *conn) reply(to jute.Header, code znode.Code) {
	c.beginReply(to, nil)
	c.endReply(code)
}

func (c *conn) flush() {
	c.outMu.Lock()
	defer c.outMu.Unlock()
	c.send()
}

// send writes the buffered output to the socket. The caller must hold c.outMu. Once the connection
// is closed, send discards the output: a notification may have been dropped, and the client must
// not see later replies without it.
func (c *conn) send() {
	if len(c.out.Bytes) > 0 && c.ctx.Err() == nil {
		if err := writeFrames(c.socket, c.out.Bytes); err != nil {
			c.close(err)
		} else {
			c.wrote()
		}
	}
	c.out.Bytes = c.out.Bytes[:0]
	if cap(c.out.Bytes) > 2*flushBytes {
		c.out.Bytes = nil
	}
}

// Package zktest tests servers of the ZooKeeper protocol from outside. It has a client, a differential
// comparison, and a workload whose history can be checked.
//
// The client shares no code with Muster's server. Unlike client libraries, it sends invalid requests, never
// retries, and exposes the order of replies and notifications.
package zktest

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// maxFrame bounds the bytes of a reply.
const maxFrame = 64 << 20

// The reserved request IDs.
const (
	eventXid      = -1
	pingXid       = -2
	authXid       = -4
	setWatchesXid = -8
)

var (
	// ErrExpired means that the server refused to resume a session.
	ErrExpired = errors.New("session expired")
	// errProtocol means that the server violated the protocol, in a way that no network fault or
	// crash can explain.
	errProtocol = errors.New("protocol violation")
)

// Session is the state that a client carries from one connection to the next.
type Session struct {
	ID       int64 // 0 requests a new session
	Password []byte
	Timeout  time.Duration
	Zxid     int64 // the highest transaction ID that the client has seen
}

// Conn is a client connection. It sends no pings by itself and is not safe for concurrent use.
type Conn struct {
	Session
	socket    net.Conn
	in        *bufio.Reader
	out       encoder
	ioTimeout time.Duration
	xid       int32
	pending   []header
}

type header struct {
	xid int32
	op  Op
}

// Dial creates or resumes a session. Each exchange on the connection may take up to ioTimeout.
func Dial(address string, s Session, ioTimeout time.Duration) (*Conn, error) {
	socket, err := net.DialTimeout("tcp", address, ioTimeout)
	if err != nil {
		return nil, err
	}
	c := &Conn{Session: s, socket: socket, in: bufio.NewReader(socket), ioTimeout: ioTimeout}
	if err := c.handshake(); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Conn) handshake() error {
	if c.Password == nil {
		c.Password = make([]byte, 16)
	}
	hello := encoder{}.int32(0).int64(c.Zxid).int32(int32(c.Timeout.Milliseconds())).int64(c.ID).bytes(c.Password).bool(false)
	if err := c.write(encoder{}.bytes(hello)); err != nil {
		return err
	}
	d, err := c.frame()
	if err != nil {
		return err
	}
	version, timeout, id, password, readOnly := d.int32(), d.int32(), d.int64(), d.bytes(), d.bool()
	switch err := d.finish(); {
	case err != nil:
		return err
	case timeout <= 0:
		return ErrExpired
	case version != 0 || readOnly || (c.ID != 0 && id != c.ID):
		return fmt.Errorf("%w: handshake for session %#x returned session %#x, version %d, read-only %v", errProtocol, c.ID, id, version, readOnly)
	}
	c.ID, c.Password, c.Timeout = id, password, time.Duration(timeout)*time.Millisecond
	return nil
}

// Close closes the connection without ending its session.
func (c *Conn) Close() { c.socket.Close() }

func (c *Conn) write(b []byte) error {
	if err := c.socket.SetDeadline(time.Now().Add(c.ioTimeout)); err != nil {
		return err
	}
	_, err := c.socket.Write(b)
	return err
}

func (c *Conn) frame() (decoder, error) {
	var length [4]byte
	if _, err := io.ReadFull(c.in, length[:]); err != nil {
		return decoder{}, err
	}
	n := binary.BigEndian.Uint32(length[:])
	if n > maxFrame {
		return decoder{}, fmt.Errorf("%w: frame of %d bytes", errProtocol, n)
	}
	b := make([]byte, n)
	_, err := io.ReadFull(c.in, b)
	return decoder{rest: b}, err
}

// Send writes requests without waiting for their replies.
func (c *Conn) Send(requests ...Request) error {
	c.out = c.out[:0]
	for _, r := range requests {
		xid, start := c.nextXid(r.Op), len(c.out)
		c.out = c.out.int32(0).int32(xid).int32(int32(r.Op)).request(r)
		binary.BigEndian.PutUint32(c.out[start:], uint32(len(c.out)-start-4))
		c.pending = append(c.pending, header{xid, r.Op})
	}
	return c.write(c.out)
}

func (c *Conn) nextXid(op Op) int32 {
	switch op {
	case Ping:
		return pingXid
	case Auth:
		return authXid
	case SetWatches, SetWatches2:
		return setWatchesXid
	}
	c.xid++
	return c.xid
}

// Receive reads the reply to the oldest pending request. It fails if replies are out of order or their
// zxid decreases.
func (c *Conn) Receive() (Reply, error) {
	want := c.pending[0]
	c.pending = c.pending[1:]
	r := Reply{Op: want.op}
	for {
		d, err := c.frame()
		if err != nil {
			return r, err
		}
		xid, zxid, code := d.int32(), d.int64(), d.int32()
		switch {
		case xid == eventXid:
			r.Events = append(r.Events, Event{d.int32(), d.int32(), d.string()})
			if err := d.finish(); err != nil {
				return r, err
			}
			continue
		case xid != want.xid:
			return r, fmt.Errorf("%w: reply to request %d, want %d", errProtocol, xid, want.xid)
		case zxid > 0 && zxid < c.Zxid:
			return r, fmt.Errorf("%w: zxid %d follows %d", errProtocol, zxid, c.Zxid)
		case code == 0:
			d.body(&r)
		}
		r.Zxid, r.Code, c.Zxid = zxid, code, max(c.Zxid, zxid)
		return r, d.finish()
	}
}

// Pipeline sends all requests and then reads their replies. After an error, it returns the replies so far.
func (c *Conn) Pipeline(requests ...Request) ([]Reply, error) {
	if err := c.Send(requests...); err != nil {
		return nil, err
	}
	replies := make([]Reply, 0, len(requests))
	for _, request := range requests {
		reply, err := c.Receive()
		if err != nil {
			return replies, fmt.Errorf("%v: %w", request, err)
		}
		replies = append(replies, reply)
	}
	return replies, nil
}

// Do pipelines requests that must all succeed, and returns the last reply.
func (c *Conn) Do(requests ...Request) (Reply, error) {
	replies, err := c.Pipeline(requests...)
	if err != nil {
		return Reply{}, err
	}
	for i, r := range replies {
		if r.Code != 0 {
			return r, fmt.Errorf("%v: error %d", requests[i], r.Code)
		}
	}
	return replies[len(replies)-1], nil
}

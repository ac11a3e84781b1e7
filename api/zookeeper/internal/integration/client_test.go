package integration_test

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/kv/znode"
)

var open = znode.ACL{{Perms: znode.PermAll, Scheme: "world", ID: "anyone"}}

// Create modes.
const (
	persistent = 0
	ephemeral  = 1
	sequential = 2
	container  = 4
	withTTL    = 5
)

// fields lists the values that [frame] encodes as one record. The first value of a request is its
// opcode.
type fields []any

func create(path string, mode int) fields { return fields{jute.Create, path, "", open, mode} }
func set(path, data string) fields        { return fields{jute.SetData, path, data, -1} }
func remove(path string) fields           { return fields{jute.Delete, path, -1} }
func get(path string) fields              { return fields{jute.GetData, path, false} }
func digest(credential string) fields     { return fields{jute.Auth, 0, "digest", credential} }

func multi(opcode jute.Opcode, parts ...fields) fields {
	all := fields{opcode}
	for _, p := range parts {
		all = append(append(all, p[0], false, -1), p[1:]...)
	}
	return append(all, -1, true, -1)
}

func frame(record ...any) []byte {
	var e jute.Encoder
	e.Begin()
	for _, f := range record {
		switch f := f.(type) {
		case int:
			e.Int(int32(f))
		case jute.Opcode:
			e.Int(int32(f))
		case int64:
			e.Long(f)
		case bool:
			e.Bool(f)
		case string:
			e.String(f)
		case nil:
			e.Buffer(nil)
		default:
			e.ACL(f.(znode.ACL))
		}
	}
	e.End()
	return e.Bytes
}

// client speaks the protocol without retries or pings, so that tests see every frame.
type client struct {
	t testing.TB
	net.Conn
	session       int64
	password      string
	timeout       time.Duration
	zxid          int64
	sent, replied int
	// events are the notifications received so far, such as "created /a".
	events []string
}

// handshake creates a session. If previous is not nil, it resumes that client's session instead.
func handshake(t testing.TB, socket net.Conn, previous *client) *client {
	t.Helper()
	t.Cleanup(func() { socket.Close() })
	socket.SetDeadline(time.Now().Add(2 * time.Minute))
	c := &client{t: t, Conn: socket}
	if previous != nil {
		c.session, c.password, c.zxid, c.timeout = previous.session, previous.password, previous.zxid, previous.timeout
	}
	c.Write(frame(0, c.zxid, cmp.Or(int(c.timeout.Milliseconds()), 30_000), c.session, c.password, false))
	b := c.frame()
	c.timeout = time.Duration(int32At(b, 4)) * time.Millisecond
	c.session, c.password = int64(binary.BigEndian.Uint64(b[8:])), string(b[20:36])
	return c
}

func int32At(b []byte, offset int) int32 { return int32(binary.BigEndian.Uint32(b[offset:])) }

func (c *client) frame() []byte {
	c.t.Helper()
	b := make([]byte, 4)
	_, err := io.ReadFull(c, b)
	if err == nil {
		b = make([]byte, int32At(b, 0))
		_, err = io.ReadFull(c, b)
	}
	if err != nil {
		c.t.Fatalf("reading a frame: %v", err)
	}
	return b
}

// send sends the requests without waiting for their replies. The caller must receive a reply before
// it calls send again.
func (c *client) send(requests ...fields) {
	var b []byte
	for _, r := range requests {
		c.sent++
		b = append(b, frame(append(fields{c.sent}, r...)...)...)
	}
	go c.Write(b)
}

func eventOf(frame []byte) string {
	return fmt.Sprintf("%s %s", []string{1: "created", "deleted", "changed", "children"}[int32At(frame, 16)], frame[28:])
}

// receive checks the order, the code and the first fields of the next reply.
func (c *client) receive(want znode.Code, body ...any) {
	c.t.Helper()
	b := c.frame()
	for ; int32At(b, 0) == -1; b = c.frame() {
		c.events = append(c.events, eventOf(b))
	}
	c.replied++
	xid, zxid, code := int(int32At(b, 0)), int64(binary.BigEndian.Uint64(b[4:])), znode.Code(int32At(b, 12))
	if xid != c.replied && xid != -2 || zxid < c.zxid || code != want {
		c.t.Fatalf("xid %d, zxid %d, code %d; want %d, at least %d, %d", xid, zxid, code, c.replied, c.zxid, want)
	}
	c.zxid = zxid
	if got, want := b[16:], frame(body...)[4:]; !slices.Equal(got[:min(len(got), len(want))], want) {
		c.t.Fatalf("body %q, want the prefix %q", got, want)
	}
}

func (c *client) call(request fields, want znode.Code, body ...any) {
	c.t.Helper()
	c.send(request)
	c.receive(want, body...)
}

// do pipelines requests that must succeed.
func (c *client) do(requests ...fields) {
	c.t.Helper()
	c.send(requests...)
	for range requests {
		c.receive(znode.OK)
	}
}

// wantEvents checks the notifications for all writes committed since the last call.
func (c *client) wantEvents(want ...string) {
	c.t.Helper()
	c.do(fields{jute.Sync, "/"})
	if !slices.Equal(c.events, want) {
		c.t.Errorf("events %q, want %q", c.events, want)
	}
	c.events = nil
}

// wantClosed checks that the server closes the connection without sending anything more.
func (c *client) wantClosed() {
	c.t.Helper()
	if n, err := io.Copy(io.Discard, c); n > 0 || err != nil {
		c.t.Errorf("read %d bytes and %v, want the end of the connection", n, err)
	}
}

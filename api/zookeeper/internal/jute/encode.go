package jute

import (
	"encoding/binary"

	"github.com/muster-sd/muster/kv/znode"
)

const (
	null            = -1 // the length that encodes a null buffer
	xidNotification = -1
	stateConnected  = 3
	headerBytes     = 16 // xid, zxid and error code
)

// Encoder appends frames to Bytes.
type Encoder struct {
	Bytes []byte
	start int // offset of the current frame's content
}

// Begin starts a frame.
func (e *Encoder) Begin() {
	e.Int(0)
	e.start = len(e.Bytes)
}

// Len returns the length of the current frame so far.
func (e *Encoder) Len() int { return len(e.Bytes) - e.start }

// End completes a frame.
func (e *Encoder) End() { binary.BigEndian.PutUint32(e.Bytes[e.start-prefixBytes:], uint32(e.Len())) }

// Detach removes the current frame from e and returns it, so that the caller can send the rest of
// the frame from another buffer. following is the size of that rest in bytes, which the frame's
// length prefix includes. The result is valid until e is used again.
func (e *Encoder) Detach(following int) []byte {
	frame := e.Bytes[e.start-prefixBytes:]
	binary.BigEndian.PutUint32(frame, uint32(e.Len()+following))
	e.Bytes = e.Bytes[:e.start-prefixBytes]
	return frame
}

// BeginReply starts the frame of a reply. The caller must then append the body and call EndReply.
func (e *Encoder) BeginReply(xid int32, zxid int64) {
	e.Begin()
	e.Int(xid)
	e.Long(zxid)
	e.Int(int32(znode.OK))
}

// EndReply completes a reply. If code is an error, it replaces the code in the reply's header, and
// the body is discarded.
func (e *Encoder) EndReply(code znode.Code) {
	if code != znode.OK {
		e.Bytes = e.Bytes[:e.start+headerBytes-4]
		e.Int(int32(code))
	}
	e.End()
}

// FailedToken turns the current reply into a failed SASL reply. It sets the error code and appends
// a null SASL token, because a SASL reply has a token even if it reports an error.
func (e *Encoder) FailedToken(code znode.Code) {
	e.Bytes = e.Bytes[:e.start+headerBytes-4]
	e.Int(int32(code))
	e.Buffer(nil)
}

// Handshake appends the frame that answers a client's handshake.
func (e *Encoder) Handshake(h Handshake) {
	e.Begin()
	e.Int(0) // protocol version
	e.Int(h.Timeout)
	e.Long(h.Session)
	e.Buffer(h.Password)
	if !h.Short {
		e.Bool(false) // read-only
	}
	e.End()
}

// Notification appends the frame of a watch event.
func (e *Encoder) Notification(t znode.EventType, path string) {
	e.BeginReply(xidNotification, -1)
	e.Int(int32(t))
	e.Int(stateConnected)
	e.String(path)
	e.End()
}

// Part starts a successful result in the reply to a multi.
func (e *Encoder) Part(o Opcode) { e.partHeader(o, false, znode.OK) }

// FailedPart appends an error result to the reply to a multi.
func (e *Encoder) FailedPart(code znode.Code) {
	e.partHeader(Error, false, code)
	e.Int(int32(code))
}

// EndParts appends the marker that follows the last result in the reply to a multi.
func (e *Encoder) EndParts() { e.partHeader(Error, true, -1) }

func (e *Encoder) partHeader(o Opcode, done bool, code znode.Code) {
	e.Int(int32(o))
	e.Bool(done)
	e.Int(int32(code))
}

// Bool appends a boolean.
func (e *Encoder) Bool(v bool) {
	var b byte
	if v {
		b = 1
	}
	e.Bytes = append(e.Bytes, b)
}

// Int appends a 32-bit integer.
func (e *Encoder) Int(v int32) { e.Bytes = binary.BigEndian.AppendUint32(e.Bytes, uint32(v)) }

// Long appends a 64-bit integer.
func (e *Encoder) Long(v int64) { e.Bytes = binary.BigEndian.AppendUint64(e.Bytes, uint64(v)) }

// String appends a string.
func (e *Encoder) String(s string) {
	e.Int(int32(len(s)))
	e.Bytes = append(e.Bytes, s...)
}

// Buffer appends bytes, or null if b is nil.
func (e *Encoder) Buffer(b []byte) {
	if b == nil {
		e.Int(null)
		return
	}
	e.Int(int32(len(b)))
	e.Bytes = append(e.Bytes, b...)
}

// ACL appends a list of ACL entries.
func (e *Encoder) ACL(acl znode.ACL) {
	e.Int(int32(len(acl)))
	for _, g := range acl {
		e.Int(int32(g.Perms))
		e.String(g.Scheme)
		e.String(g.ID)
	}
}

// Stat appends a node's metadata.
func (e *Encoder) Stat(s znode.Stat) {
	e.Long(s.Czxid)
	e.Long(s.Mzxid)
	e.Long(s.Ctime)
	e.Long(s.Mtime)
	e.Int(s.Version)
	e.Int(s.Cversion)
	e.Int(s.Aversion)
	e.Long(s.EphemeralOwner)
	e.Int(s.DataLength)
	e.Int(s.NumChildren)
	e.Long(s.Pzxid)
}

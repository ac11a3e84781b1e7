package gossip

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
)

// streamBudget limits the memory that all gossip streams use together, and the number of incoming
// streams.
type streamBudget struct {
	mu     sync.Mutex
	bytes  int
	open   map[*streamConn]struct{}
	closed bool
	count  uint64
}

// enter registers an accepted stream, and closes the oldest stream if maxStreams are already open.
// It returns false if the budget is closed.
func (b *streamBudget) enter(c *streamConn) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	if len(b.open) >= maxStreams {
		b.closeOldestLocked()
	}
	c.order = b.count
	b.count++
	b.open[c] = struct{}{}
	return true
}

// closeOldest closes the stream that has been open for the longest time.
func (b *streamBudget) closeOldest() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closeOldestLocked()
}

// closeOldestLocked is closeOldest for a caller that holds b.mu.
func (b *streamBudget) closeOldestLocked() {
	var oldest *streamConn
	for c := range b.open {
		if oldest == nil || c.order < oldest.order {
			oldest = c
		}
	}
	if oldest != nil {
		delete(b.open, oldest)
		_ = oldest.Conn.Close()
	}
}

func (b *streamBudget) reserve(n int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.bytes+n > maxStreamBytes {
		return false
	}
	b.bytes += n
	return true
}

func (b *streamBudget) release(c *streamConn, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.bytes -= n
	delete(b.open, c)
}

func (b *streamBudget) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	for c := range b.open {
		_ = c.Conn.Close()
	}
}

// streamConn is a gossip stream with a memory limit. It checks the sizes in the stream's header
// before memberlist allocates memory for them, and stops reading after maxStream bytes.
type streamConn struct {
	net.Conn
	budget    *streamBudget
	order     uint64 // order of acceptance; guarded by the budget's mutex
	inspected bool
	header    []byte // read by inspectHeader, but not yet by memberlist
	read      int

	mu      sync.Mutex
	charged int
	closed  bool
	after   func()
}

// inspectHeader reads and validates the stream's header, and charges the announced memory to the
// budget. Read later returns the header's bytes again.
func (c *streamConn) inspectHeader() error {
	c.inspected = true
	announced, err := readHeader(&headerReader{conn: c.Conn, seen: &c.header})
	if err != nil {
		return err
	}
	return c.charge(announced)
}

// charge reserves n bytes of the shared budget until the stream is closed.
func (c *streamConn) charge(n int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	if !c.budget.reserve(n) {
		return fmt.Errorf("gossip connections would exceed their shared memory limit of %d bytes", maxStreamBytes)
	}
	c.charged += n
	return nil
}

// Read returns the buffered header and then the rest of the stream. It fails if the stream exceeds
// maxStream or the shared budget.
func (c *streamConn) Read(b []byte) (int, error) {
	if !c.inspected {
		if err := c.inspectHeader(); err != nil {
			return 0, err
		}
	}
	if len(c.header) > 0 {
		n := copy(b, c.header)
		c.header = c.header[n:]
		return n, nil
	}
	if c.read > maxStream {
		return 0, fmt.Errorf("gossip connection exceeded the limit of %d bytes", maxStream)
	}
	n, err := c.Conn.Read(b)
	c.read += n
	if cost := c.charge(n); cost != nil && err == nil {
		err = cost
	}
	return n, err
}

// onClose registers f to be called when the stream is closed. If the stream is already closed, it
// calls f at once and returns false.
func (c *streamConn) onClose(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		f()
		return false
	}
	c.after = f
	return true
}

// Close closes the stream, and releases its share of the budget.
func (c *streamConn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.closed = true
		c.budget.release(c, c.charged)
		if c.after != nil {
			c.after()
		}
	}
	return c.Conn.Close()
}

// headerReader reads one byte at a time, and appends each byte to seen.
type headerReader struct {
	conn io.Reader
	seen *[]byte
}

// errSilent means that a stream ended before its first byte.
var errSilent = errors.New("the peer closed the connection without sending data")

// ReadByte reads one byte.
func (r *headerReader) ReadByte() (byte, error) {
	if len(*r.seen) >= maxStreamHeader {
		return 0, fmt.Errorf("header exceeds the limit of %d bytes", maxStreamHeader)
	}
	var b [1]byte
	if _, err := io.ReadFull(r.conn, b[:]); err != nil {
		if errors.Is(err, io.EOF) {
			err = errSilent
		}
		return 0, err
	}
	*r.seen = append(*r.seen, b[0])
	return b[0], nil
}

// paddedVersion is memberlist's first encryption version, which no release of Muster sends. The
// version byte is not authenticated, and memberlist panics if it removes padding that a message
// lacks. Anyone could therefore crash an agent by repeating one of its messages with this version.
const paddedVersion = 0

var errPadded = errors.New("the message is not encrypted, or uses an unsupported encryption version")

// readHeader reads the header of a stream, and returns the number of bytes that memberlist will
// allocate because of it.
func readHeader(r io.ByteReader) (int, error) {
	kind, err := r.ReadByte()
	if err != nil {
		return 0, err
	}
	switch kind {
	case wirePing, wireAck, wireError, wireIdentify:
		return 0, nil
	case wireEncrypt:
		n, err := readBig(r, 4)
		if err != nil {
			return 0, err
		}
		if n > maxStream {
			return 0, fmt.Errorf("header announces %d encrypted bytes; the limit is %d", n, maxStream)
		}
		version, err := r.ReadByte()
		if err == nil && version == paddedVersion {
			err = errPadded
		}
		return 0, err
	case wirePushPull:
		return readPushPull(r)
	default:
		return 0, fmt.Errorf("unknown stream type %d: the remote port may not be a gossip port (by default, LAN gossip uses 8301, WAN gossip uses 8302 and server RPC uses 8300)", kind)
	}
}

// readPushPull reads the MessagePack header of a state exchange, which announces how much state
// follows. It returns the number of bytes that memberlist will allocate.
func readPushPull(r io.ByteReader) (int, error) {
	malformed := errors.New("malformed state header")
	head, err := r.ReadByte()
	if err != nil {
		return 0, err
	}
	if head&0xf0 != 0x80 || head&0x0f > 3 {
		return 0, malformed
	}
	var nodes, state uint64
	for range head & 0x0f {
		length, err := r.ReadByte()
		if err != nil {
			return 0, err
		}
		if length&0xe0 != 0xa0 {
			return 0, malformed
		}
		key := make([]byte, length&0x1f)
		for i := range key {
			key[i], err = r.ReadByte()
			if err != nil {
				return 0, err
			}
		}
		value, ok, err := readScalar(r)
		if err != nil {
			return 0, err
		}
		if !ok {
			return 0, malformed
		}
		switch string(key) {
		case "Nodes":
			nodes = value
		case "UserStateLen":
			state = value
		}
	}
	if nodes > maxMembers {
		return 0, fmt.Errorf("header announces %d members; the limit is %d", nodes, maxMembers)
	}
	if state > maxStream {
		return 0, fmt.Errorf("header announces %d bytes of state; the limit is %d", state, maxStream)
	}
	return int(nodes)*streamNodeBytes + int(state), nil
}

// readScalar reads a non-negative MessagePack integer or a boolean. ok is false for any other
// value.
func readScalar(r io.ByteReader) (value uint64, ok bool, err error) {
	head, err := r.ReadByte()
	if err != nil {
		return 0, false, err
	}
	width := 0
	switch {
	case head < 0x80:
		return uint64(head), true, nil
	case head == 0xc2, head == 0xc3:
		return uint64(head & 1), true, nil
	case head >= 0xcc && head <= 0xcf:
		width = 1 << (head - 0xcc)
	case head >= 0xd0 && head <= 0xd3:
		width = 1 << (head - 0xd0)
	default:
		return 0, false, nil
	}
	value, err = readBig(r, width)
	if err == nil && head >= 0xd0 && value>>(8*width-1) == 1 {
		return 0, false, nil
	}
	return value, true, err
}

func readBig(r io.ByteReader, width int) (uint64, error) {
	var value uint64
	for range width {
		b, err := r.ReadByte()
		if err != nil {
			return 0, err
		}
		value = value<<8 | uint64(b)
	}
	return value, nil
}

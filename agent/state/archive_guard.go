package state

import (
	"fmt"
	"runtime/debug"

	"github.com/muster-sd/muster/kv/mvcc"
)

// loadGuard stops a snapshot file from exhausting memory. A small compressed file can
// hold any number of rows, and its checksums are only verified at the end.
type loadGuard struct {
	// available returns how many more bytes the process can allocate. If it is nil,
	// memory is not checked.
	available func() int64

	read      int64
	unchecked int
}

// check returns an error if decoding the encoded row could exhaust memory. It must be called for
// each row before the row is decoded.
func (g *loadGuard) check(row []byte) error {
	if len(row) > maxRowValues {
		if n := countValues(row); n > maxRowValues {
			return fmt.Errorf("damaged snapshot: a row has %d values; the limit is %d", n, maxRowValues)
		}
	}
	g.read += int64(len(row))
	g.unchecked += len(row) + rowOverhead
	if g.available == nil || g.unchecked < memoryCheckBytes {
		return nil
	}
	g.unchecked = 0
	need := int64(memoryReserve + 2*len(row))
	if g.available() >= need {
		return nil
	}
	debug.FreeOSMemory()
	if left := g.available(); left < need {
		return &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf(
			"not enough memory to load the snapshot: after reading %d bytes, %d bytes are available and %d must remain free; add memory or raise the memory limit",
			g.read, max(left, 0), need)}
	}
	return nil
}

// countValues counts the msgpack values in b without decoding them.
func countValues(b []byte) int {
	c := canonical{b: b, reading: true}
	n := 0
	for ; c.at < len(b); n++ {
		switch head := c.take(1)[0]; {
		case head&0xe0 == 0xa0: // fixstr
			c.take(int(head & 0x1f))
		case head < 0xc4 || head > 0xdf: // no payload
		case head <= 0xc6: // bin
			c.take(int(c.readBigEndian(1 << (head - 0xc4))))
		case head <= 0xc9: // ext
			c.take(int(c.readBigEndian(1<<(head-0xc7))) + 1)
		case head <= 0xd3: // float, uint, int
			c.take(1 << (head & 3))
		case head <= 0xd8: // fixext
			c.take(1<<(head-0xd4) + 1)
		case head <= 0xdb: // str
			c.take(int(c.readBigEndian(1 << (head - 0xd9))))
		default: // length of an array or map
			c.take(2 << (head & 1))
		}
	}
	return n
}

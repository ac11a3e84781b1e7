package state

import (
	"fmt"
	"runtime/debug"

	"github.com/muster-sd/muster/agent/state/internal/canonical"
	"github.com/muster-sd/muster/internal/mvcc"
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
		if n := canonical.CountValues(row); n > maxRowValues {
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

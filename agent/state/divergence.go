package state

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sort"

	"github.com/muster-sd/muster/internal/mvcc"
)

// This file lets servers detect that their states have diverged, by comparing state hashes, and
// lets a diverged server replace its state with a copy from another server.

// Mismatch is the error of a server whose state hash differs from the expected hash.
type Mismatch struct {
	// Index is the Raft index at which the states differ.
	Index uint64
	// Want is the state hash that the [CheckHash] command carried. Have is this server's state
	// hash.
	Want, Have mvcc.Hash
	// Corrupt is set if the mismatch was found by [Machine.Verify] instead, which means that rows
	// have changed in memory. Want is then the hash that the rows had when they were written.
	Corrupt bool
}

// Error names both hashes and the index.
func (m *Mismatch) Error() string {
	if m.Corrupt {
		return fmt.Sprintf("%v at index %d: its rows have the hash %s instead of %s", ErrCorrupt, m.Index, m.Have, m.Want)
	}
	return fmt.Sprintf("this server's state differs from the leader's at index %d: its hash is %s, the leader's %s", m.Index, m.Have, m.Want)
}

// Mismatch returns the first hash mismatch that was detected, or nil if there is none. A server
// with a mismatch must not serve requests.
func (m *Machine) Mismatch() *Mismatch { return m.mismatch.Load() }

// Accept clears a hash mismatch, so that the server continues with its own state. It is for the
// only server of a cluster, which has no other server to copy a state from. It returns false if the
// argument is no longer the current mismatch.
func (m *Machine) Accept(found *Mismatch) bool { return m.mismatch.CompareAndSwap(found, nil) }

// Check returns a command that makes the other servers compare their state hash with this server's.
// The command refers to the last applied log entry, even if that entry changed nothing. Directly
// after [Machine.Restore], its index is zero, and no server compares it.
func (m *Machine) Check() *CheckHash {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &CheckHash{Index: m.applied, Hash: m.view.Load().sum}
}

// HashAt returns the state hash as of a Raft index that this server has applied, if it is known.
func (m *Machine) HashAt(index uint64) (mvcc.Hash, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	hash, ok := m.hashes.at(index)
	return hash, ok && index <= m.applied
}

// check compares the hash in c with this server's hash at c.Index. at is the index of the log entry
// that carries c. check records a mismatch, unless one has been recorded already.
func (m *Machine) check(c *CheckHash, at uint64) {
	if have, ok := m.hashes.at(c.Index); ok && c.Index < at && have != c.Hash && m.mismatch.Load() == nil {
		m.mismatch.Store(&Mismatch{Index: c.Index, Want: c.Hash, Have: have})
	}
}

// ShrinkHashes divides the number of retained state hashes by factor, so that a test reaches the
// limit sooner. It must be called before any log entry is applied.
func (m *Machine) ShrinkHashes(factor int) { m.hashes.limit = maxHashes / factor }

// hashRing stores the state hash at each recent log index, including indexes whose views the
// history has already evicted. It is cleared when the state is replaced, because earlier indexes
// may then refer to different contents.
type hashRing struct {
	ring  []indexedSum // sorted by index, starting at position next
	next  int          // position of the oldest hash once the ring is full
	first uint64       // lowest index with a known hash; zero if none yet
	limit int          // capacity: maxHashes, or less in tests
}

type indexedSum struct {
	index uint64
	sum   mvcc.Hash
}

// reset discards all recorded hashes, and records the hash of v instead. The log index from which
// that hash applies is not known until the next call to begin.
func (h *hashRing) reset(v *View) {
	*h = hashRing{ring: []indexedSum{{0, v.sum}}, limit: h.limit}
}

// begin must be called before the log entry with the given index is applied. The first call after a
// reset records that index as the lowest for which the ring knows the state hash.
func (h *hashRing) begin(index uint64) {
	if h.first == 0 {
		h.first = index
	}
}

// add records the state hash after the command at index. It stores nothing if the hash is
// unchanged.
func (h *hashRing) add(index uint64, sum mvcc.Hash) {
	switch {
	case h.ring[h.newest()].sum == sum:
	case len(h.ring) < h.limit:
		h.ring = append(h.ring, indexedSum{index, sum})
	default:
		h.ring[h.next] = indexedSum{index, sum}
		h.next = (h.next + 1) % len(h.ring)
	}
}

func (h *hashRing) newest() int { return (h.next + len(h.ring) - 1) % len(h.ring) }

// at returns the hash as of an index, if it is known.
func (h *hashRing) at(index uint64) (mvcc.Hash, bool) {
	if h.first == 0 || index < h.first {
		return mvcc.Hash{}, false
	}
	i := sort.Search(len(h.ring), func(i int) bool { return h.ring[(h.next+i)%len(h.ring)].index > index }) - 1
	if i < 0 {
		return mvcc.Hash{}, false
	}
	return h.ring[(h.next+i)%len(h.ring)].sum, true
}

// An offer is a copy of one server's state for another server to adopt. It consists of a header and
// a snapshot, with big-endian numbers and these sizes in bytes:
//
//	magic 8, format 1, index 8, CRC32C of the preceding fields 4, snapshot
//
// The index is that of the last log entry that the state includes. It can be higher than the
// snapshot's own index, which counts only entries that had an effect.
const (
	offerMagic       = "MUSTEROF"
	offerFormat byte = 1
	offerHeader      = len(offerMagic) + 1 + 8
)

// Offer writes the current state to w, in the format that [Machine.Adopt] reads on another server.
func (m *Machine) Offer(w io.Writer) error {
	m.mu.Lock()
	view, applied := m.view.Load(), m.applied
	m.mu.Unlock()
	head := append(make([]byte, 0, offerHeader+4), offerMagic...)
	head = append(head, offerFormat)
	head = binary.BigEndian.AppendUint64(head, max(applied, view.LogIndex(view.Index)))
	head = binary.BigEndian.AppendUint32(head, crc32.Checksum(head, castagnoli))
	if _, err := w.Write(head); err != nil {
		return err
	}
	return WriteSnapshot(w, view)
}

// ErrBehind means that an offered state is older than this server's own state. It cannot be
// adopted, because Raft would not apply the entries in between again. The caller should request a
// newer offer.
var ErrBehind = errors.New("the offered state is behind this server's log")

// Adopt replaces the state with a copy that [Machine.Offer] wrote on another server, and wakes all
// watchers. Log entries continue to be applied while the offer is read.
//
// Afterwards, the machine skips the log entries that the adopted view already includes. The adopted
// state is not durable until the next Raft snapshot; a restart before that brings back the old
// state.
//
// Adopt changes nothing and returns an error if the offer is damaged, belongs to another cluster,
// or is older than this server's state ([ErrBehind]).
func (m *Machine) Adopt(r io.Reader) error { return m.adopt(r, false) }

// AdoptHeld is like [Machine.Adopt], but applies no log entries while it reads the offer. Use it if
// the log advances so quickly that every offer would be outdated by the time it has been read.
func (m *Machine) AdoptHeld(r io.Reader) error { return m.adopt(r, true) }

func (m *Machine) adopt(r io.Reader, pauseLog bool) error {
	in := bufio.NewReaderSize(r, blockSize)
	head := make([]byte, offerHeader+4)
	if n, err := io.ReadFull(in, head); err != nil {
		return fmt.Errorf("cannot read an offered state: its header ends after %d of %d bytes: %w", n, len(head), err)
	}
	if string(head[:len(offerMagic)]) != offerMagic {
		return errors.New("this is not an offered state: it does not begin with " + offerMagic)
	}
	if form := head[len(offerMagic)]; form != offerFormat {
		return fmt.Errorf("an offered state in format %d needs a newer Muster: this release supports format %d", form, offerFormat)
	}
	if crc32.Checksum(head[:offerHeader], castagnoli) != binary.BigEndian.Uint32(head[offerHeader:]) {
		return errors.New("damaged offered state: header checksum mismatch")
	}
	asOf := binary.BigEndian.Uint64(head[len(offerMagic)+1:])
	if pauseLog {
		m.mu.Lock()
		defer m.mu.Unlock()
	}
	view, err := readSnapshot(in, readOptions{spill: m.spill})
	if err != nil {
		return err
	}
	if asOf < view.LogIndex(view.Index) {
		return fmt.Errorf("damaged offered state: its header covers the log up to index %d, but its state is at index %d", asOf, view.Index)
	}

	if !pauseLog {
		m.mu.Lock()
		defer m.mu.Unlock()
	}
	old := m.view.Load()
	if own, offered := old.Cluster(), view.Cluster(); own != (ClusterID{}) && own != offered {
		return fmt.Errorf("the offered state belongs to cluster %x, but this server belongs to cluster %x", offered, own)
	}
	if have := max(m.applied, old.LogIndex(old.Index)); asOf < have {
		return fmt.Errorf("%w: it covers the log up to index %d, but this server has applied %d", ErrBehind, asOf, have)
	}
	m.replace(view)
	m.mismatch.Store(nil)
	m.applied = asOf
	m.recent.reset(asOf)
	// The adopted state's hash is valid from the index of the offer. Record that now, because the
	// next log entry that this server receives may have a different index.
	m.hashes.begin(asOf)
	return nil
}

package state

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"maps"
	"math"
	"slices"

	"github.com/muster-sd/muster/internal/mvcc"
)

// A snapshot has the following format. The numbers are sizes in bytes, and all integers are
// big-endian.
//
//	header:  magic 8, format 1, cluster ID 16, index 8, time 8, CRC32C of these fields 4
//	blocks:  length of the rows 4, rows, CRC32C of the rows 4
//	         where a row is [kind 1][length 4][canonical msgpack]
//	trailer: a block length of zero 4
//	         number of row kinds 1, and for each: kind 1, number of rows 8
//	         state hash 16
//	         SHA-256 of all preceding bytes 32
const (
	snapshotMagic       = "MUSTERSS"
	snapshotFormat byte = 1
	headerSize          = len(snapshotMagic) + 1 + 16 + 8 + 8
	rowHead             = 5
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// trailerKinds returns the row kinds whose counts a snapshot's trailer lists, in order. The two
// fixed lists must never change, because they reproduce the trailers of earlier releases. Newer
// kinds follow in numeric order, and only if they have rows.
func trailerKinds(rows map[byte]uint64) []byte {
	kinds := []byte{1, 16, 17, 18, 48, 49, 50, 64, 65} // counted even if empty
	optional := []byte{80, 81, 82, 84, 85, 83, 19, 96, 97, 51, 112, 113}
	for _, kind := range append(optional, slices.Sorted(maps.Keys(rows))...) {
		if rows[kind] > 0 && !slices.Contains(kinds, kind) {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}

// WriteSnapshot writes all rows of v to w. It recomputes the state hash from the rows. If that
// differs from v's hash, it returns [ErrCorrupt] and leaves the output incomplete.
func WriteSnapshot(w io.Writer, v *View) error {
	sum := sha256.New()
	out := bufio.NewWriterSize(io.MultiWriter(w, sum), blockSize)

	head := make([]byte, 0, headerSize+4)
	head = append(head, snapshotMagic...)
	head = append(head, snapshotFormat)
	cluster := v.Cluster()
	head = append(head, cluster[:]...)
	head = binary.BigEndian.AppendUint64(head, v.Index)
	head = binary.BigEndian.AppendUint64(head, uint64(v.At))
	head = binary.BigEndian.AppendUint32(head, crc32.Checksum(head, castagnoli))
	if _, err := out.Write(head); err != nil {
		return err
	}
	var written mvcc.Hash
	counts, err := writeRows(out, v, func(row []byte) { written = written.Add(mvcc.HashRow(row)) })
	if err != nil {
		return err
	}
	if written != v.sum {
		return fmt.Errorf("cannot write a snapshot: %w", ErrCorrupt)
	}
	tables := trailerKinds(counts)
	end := []byte{0, 0, 0, 0, byte(len(tables))}
	for _, table := range tables {
		end = append(end, table)
		end = binary.BigEndian.AppendUint64(end, counts[table])
	}
	end = binary.BigEndian.AppendUint64(end, v.sum.Hi)
	end = binary.BigEndian.AppendUint64(end, v.sum.Lo)
	if _, err := out.Write(end); err != nil {
		return err
	}
	if err := out.Flush(); err != nil {
		return err
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}

// snapshotSize returns how many bytes [WriteSnapshot] writes, without hashing them.
func snapshotSize(v *View) int64 {
	var blocks byteCounter
	counts, _ := writeRows(&blocks, v, func([]byte) {}) // a byteCounter cannot fail
	trailer := 4 + 1 + 9*len(trailerKinds(counts)) + 16 + sha256.Size
	return int64(headerSize+4+trailer) + blocks.n
}

// writeRows writes the rows of v in blocks, and returns the number of rows of each kind. It passes
// the encoding of each row to seen.
func writeRows(out io.Writer, v *View, seen func(row []byte)) (map[byte]uint64, error) {
	counts := map[byte]uint64{}
	rows := newRowEncoder()
	var block, row []byte
	var err error
	flush := func() bool {
		framed := binary.BigEndian.AppendUint32(nil, uint32(len(block)))
		if _, err = out.Write(framed); err != nil {
			return false
		}
		block = binary.BigEndian.AppendUint32(block, crc32.Checksum(block, castagnoli))
		_, err = out.Write(block)
		block = block[:0]
		return err == nil
	}
	v.Rows(func(r any) bool {
		row = rows.append(row[:0], r)
		seen(row)
		counts[row[0]]++
		block = append(block, row[0])
		block = binary.BigEndian.AppendUint32(block, uint32(len(row)-1))
		block = append(block, row[1:]...)
		return len(block) < blockSize || flush()
	})
	if err == nil && len(block) > 0 {
		flush()
	}
	return counts, err
}

// ReadSnapshot loads a snapshot. It verifies the block checksums, row counts, state hash
// and overall SHA-256.
func ReadSnapshot(r io.Reader) (*View, error) { return readSnapshot(r, readOptions{}) }

// readOptions holds the optional behavior of readSnapshot.
type readOptions struct {
	guard *loadGuard
	// spill, if set, receives each row before it is stored; see [Machine.spill].
	spill func(row any)
	// scan, if set, receives each row and its size in the snapshot. Rows are then
	// verified but not kept: the view has only a valid index, hash and cluster ID.
	scan func(row any, size int)
}

func readSnapshot(r io.Reader, o readOptions) (*View, error) {
	in := &snapshotReader{readOptions: o, sum: sha256.New(), body: newDecoder(), rows: newRowEncoder()}
	in.r = bufio.NewReaderSize(r, blockSize)

	base := newView()
	cluster, err := in.header(base)
	if err != nil {
		return nil, err
	}
	tx := base.begin(in.rows, base.Index, base.At)
	counts := map[byte]uint64{}
	for {
		block, err := in.block()
		if err != nil {
			return nil, err
		}
		if block == nil {
			break
		}
		if err := in.loadBlock(tx, block, counts); err != nil {
			return nil, err
		}
		tx.journal.Forget()
	}
	view := tx.commit()
	view.sum = view.sum.Add(in.scanned)
	if err := in.end(view, counts); err != nil {
		return nil, err
	}
	if err := checkProtocol(view.Protocol()); err != nil {
		return nil, err
	}
	if view.Cluster() != cluster {
		return nil, errors.New("damaged snapshot: the cluster ID in its header does not match its rows")
	}
	if f, ok := view.facts.Get(factAutopilot, nil); ok {
		if _, err := readAutopilot(f); err != nil {
			return nil, fmt.Errorf("damaged snapshot: the Autopilot configuration: %w", err)
		}
	}
	return view, nil
}

// snapshotReader reads the sections of a snapshot, and computes the SHA-256 of the bytes that it
// reads.
type snapshotReader struct {
	readOptions
	body    *decoder
	rows    *rowEncoder
	scanned mvcc.Hash // hash of the rows that were not kept

	r   *bufio.Reader
	sum hash.Hash
	buf bytes.Buffer // the result of the last call to read
}

// read returns the next n bytes, which are valid until the next call. what names the section for
// error messages.
func (s *snapshotReader) read(n int, what string) ([]byte, error) {
	// The buffer grows only as data arrives, so a corrupt length cannot cause a large allocation.
	s.buf.Reset()
	got, err := io.CopyN(&s.buf, s.r, int64(n))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("cannot read the snapshot's %s: %w", what, err)
	}
	if got < int64(n) {
		return nil, fmt.Errorf("damaged snapshot: it ends in its %s, after %d of %d bytes", what, got, n)
	}
	s.sum.Write(s.buf.Bytes())
	return s.buf.Bytes(), nil
}

func (s *snapshotReader) header(v *View) (ClusterID, error) {
	var cluster ClusterID
	h, err := s.read(headerSize+4, "header")
	if err != nil {
		return cluster, err
	}
	if string(h[:len(snapshotMagic)]) != snapshotMagic {
		return cluster, errors.New("this is not a snapshot of Muster's state: it does not begin with " + snapshotMagic)
	}
	rest := h[len(snapshotMagic):]
	if rest[0] != snapshotFormat {
		return cluster, fmt.Errorf("a snapshot in format %d needs a newer Muster: this release supports format %d", rest[0], snapshotFormat)
	}
	if crc32.Checksum(h[:headerSize], castagnoli) != binary.BigEndian.Uint32(h[headerSize:]) {
		return cluster, errors.New("damaged snapshot: header checksum mismatch")
	}
	copy(cluster[:], rest[1:17])
	v.Index = binary.BigEndian.Uint64(rest[17:])
	at := binary.BigEndian.Uint64(rest[25:])
	if at > math.MaxInt64 {
		return cluster, fmt.Errorf("damaged snapshot: its time %d is out of range", at)
	}
	v.At = int64(at)
	return cluster, nil
}

// block returns the rows of the next block, or nil at the end.
func (s *snapshotReader) block() ([]byte, error) {
	l, err := s.read(4, "block length")
	if err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(l)
	if n == 0 {
		return nil, nil
	}
	if n > blockSize+maxRow {
		return nil, fmt.Errorf("damaged snapshot: a block of %d bytes exceeds the limit of %d", n, blockSize+maxRow)
	}
	b, err := s.read(int(n)+4, "block")
	if err != nil {
		return nil, err
	}
	rows, want := b[:n], binary.BigEndian.Uint32(b[n:])
	if crc32.Checksum(rows, castagnoli) != want {
		return nil, errors.New("damaged snapshot: block checksum mismatch")
	}
	return rows, nil
}

func (s *snapshotReader) loadBlock(tx *Txn, block []byte, counts map[byte]uint64) error {
	for len(block) > 0 {
		if len(block) < rowHead {
			return errors.New("damaged snapshot: a row header is truncated")
		}
		table, n := block[0], binary.BigEndian.Uint32(block[1:])
		block = block[rowHead:]
		if uint64(n) > uint64(len(block)) {
			return fmt.Errorf("damaged snapshot: a row of %d bytes is truncated after %d", n, len(block))
		}
		if err := s.loadRow(tx, table, block[:n]); err != nil {
			return err
		}
		counts[table]++
		block = block[n:]
	}
	return nil
}

func (s *snapshotReader) loadRow(tx *Txn, kind byte, encoded []byte) error {
	spec := schema.rows.byKind[kind]
	if spec == nil {
		return newerKind("row", kind)
	}
	if s.guard != nil {
		if err := s.guard.check(encoded); err != nil {
			return err
		}
	}
	row := spec.new()
	if err := s.body.decode(encoded, row); err != nil {
		return fmt.Errorf("damaged snapshot: a row of table %d: %w", kind, err)
	}
	if s.scan != nil {
		s.scan(row, rowHead+len(encoded))
		if f, ok := row.(*Fact); !ok || (f.Name != factCluster && f.Name != factAutopilot) {
			s.scanned = s.scanned.Add(mvcc.HashRow(s.rows.inPlace(nil, row)))
			return nil
		}
	}
	if s.spill != nil {
		s.spill(row)
	}
	tx.load(nil, row)
	return nil
}

// end verifies the trailer against the rows that were read.
func (s *snapshotReader) end(v *View, counts map[byte]uint64) error {
	n, err := s.read(1, "number of tables")
	if err != nil {
		return err
	}
	for range n[0] {
		c, err := s.read(9, "number of rows")
		if err != nil {
			return err
		}
		if want := binary.BigEndian.Uint64(c[1:]); counts[c[0]] != want {
			return fmt.Errorf("damaged snapshot: table %d has %d rows instead of %d", c[0], counts[c[0]], want)
		}
	}
	h, err := s.read(16, "state hash")
	if err != nil {
		return err
	}
	if want := (mvcc.Hash{Hi: binary.BigEndian.Uint64(h), Lo: binary.BigEndian.Uint64(h[8:])}); v.sum != want {
		return fmt.Errorf("damaged snapshot: its rows have the state hash %s instead of %s", v.sum, want)
	}
	whole := s.sum.Sum(nil)
	got, err := s.read(len(whole), "SHA-256")
	if err != nil {
		return err
	}
	if !bytes.Equal(whole, got) {
		return errors.New("damaged snapshot: SHA-256 mismatch")
	}
	if _, err := s.r.ReadByte(); !errors.Is(err, io.EOF) {
		return errors.New("damaged snapshot: unexpected data after its end")
	}
	return nil
}

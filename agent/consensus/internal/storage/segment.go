package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"

	"github.com/hashicorp/raft-wal/types"
)

// A segment is one file of the Raft log. These constants describe its layout, as raft-wal writes
// it. A segment has a header, then batches, then zeros up to the file's initial size.
//
// A batch has one frame for each log entry, and ends with a commit. The batch that seals
// (completes) the segment also has an index frame before its commit.
//
// Each field below is shown as [content: size in bytes]. Numbers are little-endian.
//
//	header  [magic: 4][zeros: 3][version: 1][index of first entry: 8][segment ID: 8][codec: 8]
//	frame   [kind: 1][zeros: 3][length: 4], then the payload, padded to a multiple of 8 bytes
//	commit  [kind: 1][zeros: 3][checksum: 4]
//
// The checksum is the CRC-32C of the batch. For the first batch, it also covers the header.
const (
	segmentHeader = 32
	segmentMagic  = 0x58eb6b0d
	frameHeader   = 8
	frameEntry    = 1
	frameIndex    = 2
	frameCommit   = 3
	segmentSuffix = ".wal"

	// sectorBytes is the unit that a disk writes atomically.
	sectorBytes = 512
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// segmentEnd describes where the valid data of a segment file ends.
type segmentEnd struct {
	// last is the index of the last entry, or zero if there is none.
	last uint64
	// end is the offset after the last valid batch of entries, and written is the offset after the
	// last frame that is not all zeros. Any bytes between them are the remains of an incomplete
	// write.
	end, written int
	// begin is the offset of the last valid batch.
	begin int
	// index is the offset of the index frame, or zero if the segment is not sealed.
	index int
}

// readSegment verifies the segment in data, and passes each entry to visit. The entries alias data.
// A batch that has entries after the index keep is treated as if it had not been written. An error
// names the affected entry.
//
// The library's own check is not enough: it verifies only the last batch of the last segment, and
// treats anything unreadable in that segment as a torn write.
func readSegment(data []byte, info types.SegmentInfo, keep uint64, visit func(index uint64, value []byte) error) (segmentEnd, error) {
	open := info.SealTime.IsZero()
	s := segmentEnd{written: written(data)}
	if len(data) < int(info.SizeLimit) {
		return s, fmt.Errorf("the file is truncated: it has %d bytes, expected at least %d", len(data), info.SizeLimit)
	}
	next := info.BaseIndex
	for s.end < s.written && s.index == 0 {
		batch, err := readBatch(data, s.end)
		if err == nil && s.end == 0 {
			err = checkHeader(data, info)
		}
		if err != nil {
			if open && (next > keep || isTornWrite(data, s.end, s.written)) {
				return s, nil
			}
			return s, fmt.Errorf("entry %d cannot be read: %w", next, err)
		}
		if next+uint64(len(batch.entries)) > keep+1 && keep+1 != 0 {
			return s, nil
		}
		for _, value := range batch.entries {
			if next >= info.MinIndex && (open || next <= info.MaxIndex) && visit != nil {
				if err := visit(next, value); err != nil {
					return s, err
				}
			}
			s.last = next
			next++
		}
		s.begin, s.end, s.index = s.end, batch.end, batch.index
	}
	if open {
		return s, nil
	}
	switch {
	case s.last < info.MaxIndex:
		return s, fmt.Errorf("entry %d cannot be read: unexpected end of file", max(next, info.MinIndex))
	case uint64(s.index) != info.IndexStart:
		return s, fmt.Errorf("the segment index is at byte %d, expected %d", s.index, info.IndexStart)
	case s.end < s.written:
		return s, fmt.Errorf("unexpected data after the end of the segment, at byte %d", s.end)
	}
	return s, nil
}

// written returns the offset after the last nonzero byte, rounded up to the frame
// alignment.
func written(data []byte) int {
	n := len(data)
	for zeros := make([]byte, sectorBytes); n >= sectorBytes && bytes.Equal(data[n-sectorBytes:n], zeros); {
		n -= sectorBytes
	}
	n = len(bytes.TrimRight(data[:n], "\x00"))
	return min((n+frameHeader-1)/frameHeader*frameHeader, len(data))
}

func checkHeader(data []byte, info types.SegmentInfo) error {
	number := binary.LittleEndian
	first, id, codec := number.Uint64(data[8:]), number.Uint64(data[16:]), number.Uint64(data[24:])
	if number.Uint64(data) != segmentMagic || first != info.BaseIndex || id != info.ID || codec != info.Codec {
		return fmt.Errorf("the header does not match the file name: it has segment ID %d and first entry %d", id, first)
	}
	return nil
}

// storedBatch holds the entries of one append.
type storedBatch struct {
	entries [][]byte
	// index is the offset of the index frame that seals the segment, or zero.
	index int
	end   int
}

var (
	errNoFrame  = errors.New("invalid frame type")
	errChecksum = errors.New("checksum mismatch")
)

// readBatch reads the batch at offset begin. The first batch includes the segment
// header.
func readBatch(data []byte, begin int) (b storedBatch, err error) {
	at := begin
	if begin == 0 {
		at = segmentHeader
	}
	for {
		if at+frameHeader > len(data) {
			return b, errTruncated
		}
		kind, number := binary.LittleEndian.Uint32(data[at:]), binary.LittleEndian.Uint32(data[at+4:])
		if kind == frameCommit {
			if crc32.Checksum(data[begin:at], castagnoli) != number {
				return b, errChecksum
			}
			b.end = at + frameHeader
			return b, nil
		}
		if kind != frameEntry && kind != frameIndex {
			return b, errNoFrame
		}
		value, ok := slice(data, at+frameHeader, int(number))
		if !ok {
			return b, errTruncated
		}
		if kind == frameEntry {
			b.entries = append(b.entries, value)
		} else {
			b.index = at + frameHeader
		}
		at += frameHeader + (len(value)+frameHeader-1)/frameHeader*frameHeader
	}
}

// isTornWrite reports whether the unreadable batch at offset begin could be a write that a crash
// interrupted. That is the case if no valid batch follows it, and one of its sectors is all zeros.
// A corrupt batch whose payload contains a sector of zeros looks the same. All bytes after the
// offset written must be zero.
func isTornWrite(data []byte, begin, written int) bool {
	for at := begin + frameHeader; at < written; at += frameHeader {
		if binary.LittleEndian.Uint32(data[at:]) != frameEntry {
			continue
		}
		if _, err := readBatch(data[:written], at); err == nil {
			return false
		}
	}
	for at := begin; at < written; {
		next := min((at/sectorBytes+1)*sectorBytes, written)
		if len(bytes.TrimLeft(data[at:next], "\x00")) == 0 {
			return true
		}
		at = next
	}
	// Every sector of the batch up to the offset written has data. The batch can then be a torn
	// write only if its frames extend beyond those sectors. A corrupt length in a frame header
	// could give the same impression, so that is ruled out too.
	last, next := lastFrame(data[:written], begin)
	return next >= (written+sectorBytes-1)/sectorBytes*sectorBytes && !hasOneBadHeader(data[:written], begin, last)
}

// lastFrame walks the entry and index frames of the batch at offset begin. It returns the offset of
// the last such frame, or -1 if there is none, and the offset after that frame.
func lastFrame(data []byte, begin int) (last, next int) {
	for last, next = -1, max(begin, segmentHeader); next+frameHeader <= len(data); {
		kind, length := binary.LittleEndian.Uint32(data[next:]), binary.LittleEndian.Uint32(data[next+4:])
		if kind != frameEntry && kind != frameIndex {
			break
		}
		last, next = next, next+frameHeader+int(min(uint64(length)+frameHeader-1, math.MaxInt32/2))/frameHeader*frameHeader
	}
	return last, next
}

// hasOneBadHeader reports whether the checksum of the batch at offset begin matches once the frame
// header at offset last is corrected. If so, the batch was written completely and corrupted later,
// so it is not a torn write.
func hasOneBadHeader(data []byte, begin, last int) bool {
	commit := len(data) - frameHeader
	want := binary.LittleEndian.Uint32(data[commit+4:])
	if last == commit { // a commit frame with a wrong kind
		return crc32.Checksum(data[begin:commit], castagnoli) == want
	}
	if last < 0 || binary.LittleEndian.Uint32(data[commit:]) != frameCommit {
		return false
	}
	before := crc32.Checksum(data[begin:last+4], castagnoli)
	for end, tries := last+frameHeader, 0; end <= commit; end += frameHeader {
		if _, next := lastFrame(data[:commit], end); next != commit {
			continue
		}
		if tries++; tries > maxFrameGuesses {
			return true
		}
		for padding := range min(frameHeader, end-last-frameHeader+1) {
			sum := crc32.Update(before, castagnoli, binary.LittleEndian.AppendUint32(nil, uint32(end-last-frameHeader-padding)))
			if crc32.Update(sum, castagnoli, data[last+frameHeader:commit]) == want {
				return true
			}
		}
	}
	return false
}

// readSegmentFile is readSegment for the file at path. It reuses buffer.
func readSegmentFile(path string, buffer *[]byte, info types.SegmentInfo, keep uint64, visit func(index uint64, value []byte) error) (segmentEnd, error) {
	file, err := os.Open(path)
	if err != nil {
		return segmentEnd{}, err
	}
	defer file.Close()
	stat, err := file.Stat()
	if err != nil {
		return segmentEnd{}, err
	}
	size := int(stat.Size())
	if cap(*buffer) < size {
		*buffer = make([]byte, size)
	}
	data := (*buffer)[:size]
	if _, err := file.ReadAt(data, 0); err != nil {
		return segmentEnd{}, err
	}
	return readSegment(data, info, keep, visit)
}

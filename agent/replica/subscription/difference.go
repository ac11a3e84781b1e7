package subscription

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"io"

	"github.com/muster-sd/muster/agent/state"
)

// Difference leads from one result to another. It refers to the rows of the new result, and encodes
// them only when it is written, so that a large Difference need not be in memory as bytes.
//
// A Difference is encoded as follows. Its steps produce the entries in order.
//
//	difference  [checksum of the new result 16][head bytes][step]...
//	step        [count][first]     copies count > 0 entries of the old result
//	            [0][entry bytes]   adds an entry
type Difference struct {
	result *Result
	runs   []run
}

// run is a sequence of count entries of the new result. If copied is set, the old result has the
// same entries at the position first. Otherwise first is their position in the new result.
type run struct {
	first, count int
	copied       bool
}

// Diff returns a Result for value, and the difference from old to that result. The zero Result has
// no entries, and serves as old for the first result.
func Diff(old *Result, value any) (*Result, Difference, error) {
	rest, entries := split(value)
	r := &Result{Value: value, entries: entries, digests: make([]digest, len(entries))}
	d, h := Difference{result: r}, digester{hash: sha256.New()}
	var positions map[Checksum]int // position of each old entry, by checksum
	next := 0                      // where old most likely has the next entry
	for i := range entries {
		at, found := next, next < len(old.entries) && sameRows(&entries[i], &old.entries[next])
		if found {
			r.digests[i] = old.digests[at]
		} else {
			var err error
			if r.digests[i], err = h.digestOf(entries[i : i+1]); err != nil {
				return nil, Difference{}, err
			}
			at, found = old.find(r.digests[i].sum, next, &positions)
		}
		if found {
			next = at + 1
		} else {
			at = i
		}
		d.append(at, found)
	}
	head, err := h.digestOf(rest)
	if err != nil {
		return nil, Difference{}, err
	}
	r.seal(head)
	return r, d, nil
}

// Whole returns the difference from an empty result to r.
func (r *Result) Whole() Difference { return Difference{r, []run{{count: r.Len()}}} }

// append adds one entry, with the meaning that the parameters have in a [run].
func (d *Difference) append(position int, copied bool) {
	if n := len(d.runs); n > 0 {
		if last := &d.runs[n-1]; last.copied == copied && last.first+last.count == position {
			last.count++
			return
		}
	}
	d.runs = append(d.runs, run{position, 1, copied})
}

// Size returns the length of the encoding in bytes.
func (d Difference) Size() int {
	r := d.result
	size := len(r.Checksum) + numberBytes(r.headBytes) + r.headBytes
	for _, run := range d.runs {
		if run.copied {
			size += numberBytes(run.count) + numberBytes(run.first)
			continue
		}
		for _, entry := range r.digests[run.first:][:run.count] {
			size += 1 + numberBytes(entry.bytes) + entry.bytes
		}
	}
	return size
}

// numberBytes returns the length of n as a uvarint.
func numberBytes(n int) int {
	var b [binary.MaxVarintLen64]byte
	return binary.PutUvarint(b[:], uint64(n))
}

// Write writes the encoding to w.
func (d Difference) Write(w io.Writer) error {
	r := d.result
	// pending holds the bytes that precede the next encoded value.
	pending := append(make([]byte, 0, 64), r.Checksum[:]...)
	write := func(value any, size int) error {
		pending = appendNumbers(pending, uint64(size))
		if _, err := w.Write(pending); err != nil {
			return err
		}
		pending = pending[:0]
		return state.WriteQueryResult(w, value)
	}
	head, _ := split(r.Value)
	if err := write(head, r.headBytes); err != nil {
		return err
	}
	for _, run := range d.runs {
		if run.copied {
			pending = appendNumbers(pending, uint64(run.count), uint64(run.first))
			continue
		}
		for i := run.first; i < run.first+run.count; i++ {
			pending = append(pending, 0)
			if err := write(r.entries[i:i+1], r.digests[i].bytes); err != nil {
				return err
			}
		}
	}
	_, err := w.Write(pending)
	return err
}

// Encode returns the encoding, in a buffer of exactly its size.
func (d Difference) Encode() ([]byte, error) {
	b := bytes.NewBuffer(make([]byte, 0, d.Size()))
	err := d.Write(b)
	return b.Bytes(), err
}

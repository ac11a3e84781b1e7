package subscription

import (
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
)

// Sum is the checksum of a result or of one of its entries. All servers compute the same Sum for
// the same content.
type Sum [16]byte

func sumOf(b []byte) Sum {
	full := sha256.Sum256(b)
	return Sum(full[:])
}

// Result is a query's result with its checksums. It is immutable.
//
// A result consists of a list of service entries, and a head that holds everything else. Only the
// entries are sent as differences. For a query that returns no service entries, the head is the
// whole result.
type Result struct {
	// Value has the query's response type.
	Value any
	Sum   Sum
	// Bytes is the size of the encoded result.
	Bytes int

	entries []health.Entry
	digests []digest // one for each entry
}

// digest holds the checksum and the size of an encoded entry.
type digest struct {
	sum   Sum
	bytes int
}

// Len returns the number of service entries.
func (r *Result) Len() int { return len(r.entries) }

// Memory estimates the bytes that the result keeps alive.
func (r *Result) Memory() int {
	const perEntry = 48 // an entry's digest and its slot in an unwrapped list
	return state.AnswerSize(r.Value) + perEntry*r.Len()
}

// split separates a query's result into its list of service entries and its head, which holds
// everything else.
func split(value any) (head any, entries []health.Entry) {
	switch v := value.(type) {
	case []health.Entry:
		return v[:0], v
	case *prepared.Found:
		if v != nil {
			rest := *v
			rest.Entries = v.Entries[:0]
			return &rest, v.Entries
		}
	}
	return value, nil
}

// join combines the head and the service entries that split has separated into a query's result. It
// may modify head.
func join(head any, entries []health.Entry) any {
	if len(entries) == 0 {
		return head
	}
	if found, ok := head.(*prepared.Found); ok && found != nil {
		found.Entries = entries
		return found
	}
	return entries
}

// seal computes the checksum r.Sum and the size r.Bytes of a result, from its entries and from
// head, which encodes the rest of the result.
func (r *Result) seal(head []byte) {
	h := sha256.New()
	first := sumOf(head)
	_, _ = h.Write(first[:])
	r.Bytes = len(head)
	for i := range r.digests {
		_, _ = h.Write(r.digests[i].sum[:])
		r.Bytes += r.digests[i].bytes
	}
	r.Sum = Sum(h.Sum(nil))
}

// A difference is encoded as follows. Its steps produce the entries in order.
//
//	difference  [checksum of the new result 16][head bytes][step]...
//	step        [count][first]     copies count > 0 entries of the old result
//	            [0][entry bytes]   adds an entry

// Diff returns a Result for value, and the encoded difference from old to that result. If old is
// nil, the difference contains the whole result. Entries that share their rows with the next entry
// of old are not encoded again.
func Diff(old *Result, value any) (*Result, []byte, error) {
	if old == nil {
		old = &Result{}
	}
	rest, entries := split(value)
	head, err := state.EncodeAnswer(rest)
	if err != nil {
		return nil, nil, err
	}
	r := &Result{Value: value, entries: entries, digests: make([]digest, len(entries))}
	out := appendBytes(make([]byte, len(r.Sum)), head)
	var positions map[Sum]int // position of each old entry, by checksum
	first, next := 0, 0       // the pending copy step: old.entries[first:next]
	endCopy := func() {
		if next > first {
			out = appendNumbers(out, uint64(next-first), uint64(first))
		}
		first = next
	}
	for i := range entries {
		if next >= len(old.entries) || !sameRows(&entries[i], &old.entries[next]) {
			encoded, err := state.EncodeAnswer(entries[i : i+1])
			if err != nil {
				return nil, nil, err
			}
			r.digests[i] = digest{sumOf(encoded), len(encoded)}
			at, found := old.find(r.digests[i].sum, next, &positions)
			if !found || at != next {
				endCopy()
			}
			if !found {
				out = appendBytes(append(out, 0), encoded)
				continue
			}
			if at != next {
				first, next = at, at
			}
		}
		r.digests[i] = old.digests[next]
		next++
	}
	endCopy()
	r.seal(head)
	copy(out, r.Sum[:])
	return r, slices.Clip(out), nil
}

// find returns the position of the entry with the checksum sum. It first looks at from and the
// position after it, where the entry most likely is. Otherwise it uses the index *positions, which
// it builds on first use.
func (r *Result) find(sum Sum, from int, positions *map[Sum]int) (int, bool) {
	for at := from; at < min(from+2, len(r.digests)); at++ {
		if r.digests[at].sum == sum {
			return at, true
		}
	}
	if *positions == nil {
		*positions = make(map[Sum]int, len(r.digests))
		for at, d := range r.digests {
			(*positions)[d.sum] = at
		}
	}
	at, found := (*positions)[sum]
	return at, found
}

// sameRows reports whether two entries point to the same rows, and have equal values in their other
// fields.
func sameRows(a, b *health.Entry) bool {
	return a.Node == b.Node && a.Service == b.Service && slices.Equal(a.Checks, b.Checks) && a.Reweighted == b.Reweighted &&
		a.FailOpen == b.FailOpen && a.MaxOverloadPercent == b.MaxOverloadPercent && a.Group == b.Group && a.GroupShare == b.GroupShare
}

// ErrMismatch is returned if a difference was computed from another result than the one that it is
// applied to.
var ErrMismatch = errors.New("the difference does not match the previous result")

// Patch applies a difference to old, which is a result of q or nil.
func Patch(old *Result, q any, difference []byte) (*Result, error) {
	if old == nil {
		old = &Result{}
	}
	in := reader{rest: difference}
	want, head := in.sum(), in.bytes()
	r := &Result{entries: make([]health.Entry, 0, len(old.entries)+1), digests: make([]digest, 0, len(old.entries)+1)}
	for copied := uint64(0); len(in.rest) > 0; {
		count := in.number()
		if count == 0 {
			if err := r.add(in.bytes()); err != nil {
				return nil, err
			}
			continue
		}
		first, have := in.number(), uint64(len(old.entries))
		if first > have || count > have-first || count > have-copied {
			return nil, ErrMismatch
		}
		r.entries = append(r.entries, old.entries[first:first+count]...)
		r.digests = append(r.digests, old.digests[first:first+count]...)
		copied += count
	}
	if in.err != nil {
		return nil, in.err
	}
	if r.seal(head); r.Sum != want {
		return nil, ErrMismatch
	}
	rest, err := state.DecodeAnswer(q, head)
	if err != nil {
		return nil, err
	}
	r.entries = slices.Clip(r.entries)
	r.Value = join(rest, r.entries)
	return r, nil
}

// add appends an encoded entry.
func (r *Result) add(encoded []byte) error {
	value, err := state.DecodeAnswer(&health.ServiceQuery{}, encoded)
	if err != nil {
		return err
	}
	one := value.([]health.Entry)
	if len(one) != 1 {
		return errMalformed
	}
	r.entries, r.digests = append(r.entries, one[0]), append(r.digests, digest{sumOf(encoded), len(encoded)})
	return nil
}

package subscription

import (
	"crypto/sha256"
	"errors"
	"hash"
	"slices"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
)

// Checksum is the checksum of a result or of one of its entries. All servers compute the same Checksum for
// the same content.
type Checksum [16]byte

// Result is a query's result with its checksums. It is immutable.
//
// A result consists of a list of service entries, and a head that holds everything else. Only the
// entries are sent as differences. For a query that returns no service entries, the head is the
// whole result.
type Result struct {
	// Value has the query's response type.
	Value    any
	Checksum Checksum
	// Bytes is the size of the encoded result.
	Bytes int

	headBytes int // the size of the encoded head
	entries   []health.Entry
	digests   []digest // one for each entry
}

// digest holds the checksum and the size of an encoded entry or head.
type digest struct {
	sum   Checksum
	bytes int
}

func digestOf(encoded []byte) digest {
	full := sha256.Sum256(encoded)
	return digest{Checksum(full[:]), len(encoded)}
}

// digester computes digests without keeping the encoding in memory.
type digester struct {
	hash  hash.Hash
	bytes int
	sum   [sha256.Size]byte
}

// digestOf returns the digest of the encoding of value.
func (d *digester) digestOf(value any) (digest, error) {
	d.hash.Reset()
	d.bytes = 0
	err := state.WriteQueryResult(d, value)
	return digest{Checksum(d.hash.Sum(d.sum[:0])), d.bytes}, err
}

func (d *digester) Write(b []byte) (int, error) {
	d.bytes += len(b)
	return d.hash.Write(b)
}

// Len returns the number of service entries.
func (r *Result) Len() int { return len(r.entries) }

// Memory estimates the bytes that the result keeps alive.
func (r *Result) Memory() int {
	const perEntry = 48 // an entry's digest and its slot in an unwrapped list
	return state.QueryResultSize(r.Value) + perEntry*r.Len()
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

// seal computes the checksum r.Sum and the size r.Bytes of a result, from its entries and from the
// digest of its head.
func (r *Result) seal(head digest) {
	h := sha256.New()
	_, _ = h.Write(head.sum[:])
	r.Bytes, r.headBytes = head.bytes, head.bytes
	for i := range r.digests {
		_, _ = h.Write(r.digests[i].sum[:])
		r.Bytes += r.digests[i].bytes
	}
	r.Checksum = Checksum(h.Sum(nil))
}

// find returns the position of the entry with the checksum sum. It first looks at from and the
// position after it, where the entry most likely is. Otherwise it uses the index *positions, which
// it builds on first use.
func (r *Result) find(sum Checksum, from int, positions *map[Checksum]int) (int, bool) {
	for at := from; at < min(from+2, len(r.digests)); at++ {
		if r.digests[at].sum == sum {
			return at, true
		}
	}
	if *positions == nil {
		*positions = make(map[Checksum]int, len(r.digests))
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
	if r.seal(digestOf(head)); r.Checksum != want {
		return nil, ErrMismatch
	}
	rest, err := state.DecodeQueryResult(q, head)
	if err != nil {
		return nil, err
	}
	r.entries = slices.Clip(r.entries)
	r.Value = join(rest, r.entries)
	return r, nil
}

// add appends an encoded entry.
func (r *Result) add(encoded []byte) error {
	value, err := state.DecodeQueryResult(&health.ServiceQuery{}, encoded)
	if err != nil {
		return err
	}
	one := value.([]health.Entry)
	if len(one) != 1 {
		return errMalformed
	}
	r.entries, r.digests = append(r.entries, one[0]), append(r.digests, digestOf(encoded))
	return nil
}

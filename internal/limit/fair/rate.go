package fair

import (
	"sync"
	"sync/atomic"
	"time"
)

// maxOverdraft limits how far each level of callers may overfill a [Rate]'s bucket: by no more
// requests than drain in this time.
const maxOverdraft = time.Hour

// Rate is a rate limit that rejects the heaviest callers first. It is a leaky bucket that records
// the caller of each admitted request, and drains the callers in turn. The zero value has no limit.
// It is safe for concurrent use. It admits or rejects a request at once, and never makes it wait.
type Rate struct {
	limited atomic.Bool

	mu               sync.Mutex
	perSecond        float64
	burst, overdraft int64
	bucket           Tree[struct{}]
	drained          time.Time
	credit           float64 // fractional request left over from the last drain
}

// Set changes the limit. A negative rate means no limit.
func (r *Rate) Set(perSecond float64, burst int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.drain(); perSecond != r.perSecond || int64(burst) != r.burst {
		r.bucket = Tree[struct{}]{} // start empty; a lower rate would drain too slowly
	}
	r.perSecond, r.burst = max(perSecond, 0), int64(max(burst, 1))
	r.overdraft = int64(min(float64(r.burst), r.perSecond*maxOverdraft.Seconds()))
	r.limited.Store(perSecond >= 0)
}

// Limited reports whether there is a limit. Without one, callers need not be identified.
func (r *Rate) Limited() bool { return r.limited.Load() }

// Allow reports whether a request may proceed, and counts it if so. All callers must have paths of the same length.
func (r *Rate) Allow(c Caller) bool {
	if !r.Limited() {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.drain(); !r.fits(c) {
		return false
	}
	r.bucket.open(c).increment()
	return true
}

// fits reports whether a request of c may be admitted. It always may if the bucket holds fewer than
// r.burst requests.
//
// If the bucket is full, fits examines the nested groups that c belongs to, such as its token and
// then its address; see [Caller]. It looks for the outermost group that has fewer requests in the
// bucket than its fair share. If there is such a group, the request may overfill the bucket by a
// limited amount, the overdraft.
//
// The overdraft is larger for outer groups than for inner groups. A client can invent names at an
// inner level, and each new name is a group that is below its share. If all levels had the same
// limit, that client could use up the overdraft that the outer groups need.
//
// The innermost level may add at most one burst to the bucket, and each level above it one more.
// With four levels, the bucket therefore holds at most five bursts. It still drains at the
// configured rate, so that is the long-term rate.
func (r *Rate) fits(c Caller) bool {
	group, share := &r.bucket.root, float64(r.burst)
	excess := int64(group.items) - r.burst
	if excess < 0 {
		return true
	}
	for level, key := range c.keys[:c.depth] {
		share /= float64(group.children)
		if group = r.bucket.groups[key]; float64(group.count()) < share {
			return excess < int64(c.depth-level)*r.overdraft
		}
	}
	return false
}

// drain removes as many requests from the bucket as the rate allows for the elapsed time. It takes
// them from the callers in round-robin order at each level.
func (r *Rate) drain() {
	now, root := time.Now(), &r.bucket.root
	r.credit += now.Sub(r.drained).Seconds() * r.perSecond
	r.drained = now
	for ; r.credit >= 1 && root.items > 0; r.credit-- {
		n := root
		for n.first != nil {
			child := n.first
			n.first = child.next
			n = child
		}
		r.bucket.decrement(n)
	}
	if root.items == 0 {
		r.credit = 0
	}
}

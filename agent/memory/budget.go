package memory

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Budget bounds the bytes that concurrent operations hold. Claims are granted in order, and one that
// exceeds the capacity is granted alone. A nil Budget grants everything.
type Budget struct {
	capacity func() int64
	clients  *Quota

	mu       sync.Mutex
	used     int64
	urgent   int64     // granted in addition to used; see [Claim.Urgent]
	queue    list.List // of the *charge values that wait
	shared   map[any]*charge
	held     map[*Reservation]struct{}
	requests int64 // bytes of the waiting claims with Request set
	retired  int64 // see [Budget.Retire]
	// ending has the released channels of the outdated readers that were aborted last, until [Budget.Reclaim] takes them.
	ending   []chan struct{}
	searched time.Time
	counts   Usage
}

// Usage describes a [Budget].
type Usage struct {
	Bytes, Capacity int64
	// Refused and Aborted count the claims that were not granted, and those that were held too long.
	Refused, Aborted int64
}

// NewBudget returns a budget whose capacity may change.
func NewBudget(capacity func() int64) *Budget {
	return &Budget{capacity: capacity, shared: map[any]*charge{}, held: map[*Reservation]struct{}{}}
}

// NewAgentBudget returns the budget that an agent's front ends share, with its [Budget.Clients].
func NewAgentBudget(limit func() Limit) *Budget {
	b := NewBudget(func() int64 { return limit().InFlight() })
	b.clients = &Quota{limit: limit, groups: map[Group]int64{}}
	return b
}

// Clients returns the quota for what clients hold between requests. It may be nil.
func (b *Budget) Clients() *Quota {
	if b == nil {
		return nil
	}
	return b.clients
}

// Claim describes memory that an operation needs.
type Claim struct {
	Bytes int
	// Key, unless it is nil, is a comparable value that identifies the content. Claims with the same key
	// are counted once, and share [Reservation.Data].
	Key any
	// Request marks a claim whose client can send more while it waits. Such claims are refused at once
	// if too many wait.
	Request bool
	// Urgent marks a claim without a Key that must not wait behind others, such as a health report. It is granted
	// from a separate allowance while that lasts. Claims with Abort, whose clients can stall, get only half of it.
	Urgent bool
	// Received is how many bytes of such a request are already in memory.
	Received int
	// Abort makes the operation release its reservation, usually by closing the connection. It is called
	// if a slow client makes others wait, and never after Release. It must not block, and may be nil.
	Abort func()
}

// charge is memory that one or more reservations hold or wait for.
type charge struct {
	bytes   int64
	key     any
	users   int
	urgent  bool          // counted in Budget.urgent
	queued  *list.Element // nil once granted
	granted chan struct{}

	build sync.Once
	data  [][]byte
}

// Reservation is a granted claim. It is nil if the claim needed none.
type Reservation struct {
	budget *Budget
	charge *charge // nil once released
	abort  func()
	pin    bool
	// These are the time and the budget's retired bytes at the grant.
	since   time.Time
	retired int64
	// released is closed by Release. It is nil unless the reservation was aborted as outdated.
	released chan struct{}
}

// Reserve waits until a claim is granted. It fails with [mvcc.RetryLater] if that takes too long.
func (b *Budget) Reserve(ctx context.Context, c Claim) (*Reservation, error) {
	if b == nil || c.Bytes <= Small {
		return nil, nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.Request { // a larger one also runs alone, and would take the margin of Overdraw
		c.Bytes = int(min(int64(c.Bytes), b.capacity()))
	}
	r := &Reservation{budget: b, charge: b.join(c), abort: c.Abort}
	if err := b.wait(ctx, r.charge, c); err != nil {
		b.leave(r.charge)
		return nil, err
	}
	b.hold(r)
	return r, nil
}

// Overdraw grants a claim without waiting, for work that cannot be delayed. It may exceed the capacity
// by half, and otherwise fails like [Budget.Reserve]. Unlike there, small claims count.
func (b *Budget) Overdraw(c Claim) (*Reservation, error) {
	if b == nil {
		return nil, nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used+b.urgent+int64(c.Bytes) > b.capacity()*3/2 {
		b.abortSlow()
		return nil, b.refuse(int64(c.Bytes))
	}
	b.used += int64(c.Bytes)
	r := &Reservation{budget: b, charge: &charge{bytes: int64(c.Bytes), users: 1}, abort: c.Abort}
	b.hold(r)
	return r, nil
}

// Usage returns the current usage.
func (b *Budget) Usage() Usage {
	b.mu.Lock()
	defer b.mu.Unlock()
	u := b.counts
	u.Bytes, u.Capacity = b.used+b.urgent, b.capacity()
	return u
}

// Data returns the pieces of the content, which only the first reservation with the same key builds. It must not be
// modified.
func (r *Reservation) Data(build func() [][]byte) [][]byte {
	if r == nil {
		return build()
	}
	c := r.charge
	c.build.Do(func() { c.data = build() })
	return c.data
}

// Received exempts r from [Claim.Abort], because any further delay is not the client's.
func (r *Reservation) Received() {
	if r != nil {
		r.budget.mu.Lock()
		defer r.budget.mu.Unlock()
		delete(r.budget.held, r)
	}
}

// Release returns the memory to the budget. Further calls do nothing.
func (r *Reservation) Release() {
	if r == nil {
		return
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.charge != nil {
		delete(b.held, r)
		b.leave(r.charge)
		r.charge = nil
		if r.released != nil {
			close(r.released)
		}
	}
}

// The following methods require the lock.

// fitsUrgent reports whether an urgent claim can be granted from the separate allowance.
func (b *Budget) fitsUrgent(c Claim) bool {
	allowance := b.capacity() / urgentShare
	if c.Abort != nil {
		allowance /= 2
	}
	return b.urgent+int64(c.Bytes) <= allowance
}

func (b *Budget) join(claim Claim) *charge {
	if claim.Urgent && b.fitsUrgent(claim) {
		b.urgent += int64(claim.Bytes)
		return &charge{bytes: int64(claim.Bytes), users: 1, urgent: true}
	}
	c := b.shared[claim.Key]
	if c == nil {
		c = &charge{bytes: int64(claim.Bytes), key: claim.Key, granted: make(chan struct{})}
		c.queued = b.queue.PushBack(c)
		if c.key != nil {
			b.shared[c.key] = c
		}
		b.grant()
	}
	c.users++
	return c
}

func (b *Budget) hold(r *Reservation) {
	if r.abort != nil {
		r.since, r.retired, b.held[r] = time.Now(), b.retired, struct{}{}
	}
}

func (b *Budget) leave(c *charge) {
	c.users--
	if c.users > 0 {
		return
	}
	delete(b.shared, c.key)
	switch {
	case c.queued != nil:
		b.queue.Remove(c.queued)
	case c.urgent:
		b.urgent -= c.bytes
	default:
		b.used -= c.bytes
	}
	b.grant()
}

func (b *Budget) grant() {
	for first := b.queue.Front(); first != nil; first = b.queue.Front() {
		c := first.Value.(*charge)
		if b.used > 0 && b.used+c.bytes > b.capacity() {
			return
		}
		b.queue.Remove(first)
		b.used, c.queued = b.used+c.bytes, nil
		close(c.granted)
	}
}

// wait releases the lock until c is granted.
func (b *Budget) wait(ctx context.Context, c *charge, claim Claim) error {
	if c.queued != nil && claim.Request {
		if b.requests >= b.capacity() {
			return b.refuse(c.bytes)
		}
		held := int64(max(claim.Received, waitingBytes))
		b.requests += held
		defer func() { b.requests -= held }()
	}
	for began := time.Now(); c.queued != nil; {
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case time.Since(began) >= maxWait:
			return b.refuse(c.bytes)
		}
		b.abortSlow()
		b.mu.Unlock()
		select {
		case <-c.granted:
		case <-ctx.Done():
		case <-time.After(abortInterval):
		}
		b.mu.Lock()
	}
	return nil
}

func (b *Budget) abortSlow() {
	if time.Since(b.searched) < abortInterval {
		return
	}
	b.searched = time.Now()
	for r := range b.held {
		if !r.pin && time.Since(r.since) >= maxHold+time.Duration(r.charge.bytes/slowRate)*time.Second {
			b.counts.Aborted++
			r.abort()
		}
	}
}

func (b *Budget) refuse(bytes int64) error {
	b.counts.Refused++
	return &mvcc.Error{Code: mvcc.RetryLater, Text: fmt.Sprintf(
		"too many large requests or responses are in progress: this one needs %d bytes, and %d of %d are in use; try again later", bytes, b.used, b.capacity())}
}

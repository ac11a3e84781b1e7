package memory

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Budget limits the memory that concurrent operations hold. An operation describes its need with a
// [Claim], waits until that is granted, and later releases the resulting [Reservation].
//
// Claims are granted in arrival order. A claim that exceeds the whole capacity is granted once no
// other claim is held.
type Budget struct {
	capacity func() int64
	clients  *Quota

	mu       sync.Mutex
	used     int64
	urgent   int64     // bytes granted from the allowance for [Claim.Urgent]
	queue    list.List // the waiting charges, as *charge, oldest first
	shared   map[any]*charge
	held     map[*Reservation]struct{}
	requests int64 // bytes of the waiting claims with Request set
	retired  int64 // total bytes of replaced rows; see [Budget.Retire]
	// ending holds one channel for each reader that the last call of abortOutdated has aborted.
	// Each channel is closed when its reader releases its reservation. [Budget.Reclaim] takes the
	// channels, and waits on them.
	ending   []chan struct{}
	searched time.Time
	counts   Usage
}

// Usage reports the current use of a [Budget] or a [Quota].
type Usage struct {
	Bytes, Capacity int64
	// Refused counts the claims that were not granted. Aborted counts the reservations that were
	// aborted because they were held for too long.
	Refused, Aborted int64
}

// NewBudget returns a budget whose capacity may change.
func NewBudget(capacity func() int64) *Budget {
	unlimited := &Quota{limit: func() Limit { return None }, groups: map[Group]int64{}}
	return &Budget{capacity: capacity, clients: unlimited, shared: map[any]*charge{}, held: map[*Reservation]struct{}{}}
}

// NewAgentBudget returns the budget that an agent's front ends share for requests and responses in
// flight. Its [Budget.Clients] method returns the agent's quota for connections and streams.
func NewAgentBudget(limit func() Limit) *Budget {
	b := NewBudget(func() int64 { return limit().InFlight() })
	b.clients.limit = limit
	return b
}

// Clients returns the quota for memory that clients hold between requests, such as connections and
// watches. It is nil unless b came from [NewAgentBudget].
func (b *Budget) Clients() *Quota { return b.clients }

// Claim describes memory that an operation needs.
type Claim struct {
	Bytes int
	// Key, unless it is nil, is a comparable value that identifies the content. Claims with the same key
	// are counted once, and share [Reservation.Data].
	Key any
	// Request marks a claim for an incoming request, whose client can keep sending data while the
	// claim waits. Such a claim is refused at once if too many others are already waiting.
	Request bool
	// Urgent marks a claim that must not wait behind others, such as one for a health report. The
	// claim must have no Key. It is granted from a separate allowance, and queues normally only if
	// that is used up. Claims with Abort can use only half of the allowance, because their clients
	// can stall. A stalled upload therefore cannot delay a request that has arrived completely.
	Urgent bool
	// Received is the number of bytes that are already in memory, for a claim with Request set.
	Received int
	// Abort must make the operation release its reservation, usually by closing the connection. The
	// budget calls it when a slow client holds memory that other claims wait for, and never after
	// Release. It must not block, and may be nil.
	//
	// Closing the connection is the only way to make gRPC free a queued message. A slow client
	// keeps its reservation as long as no other claim is waiting.
	Abort func()
}

// charge is an amount of memory that is granted or waiting in the queue. Reservations with the same
// [Claim.Key] share one charge.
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

// Reservation is a granted claim. A nil Reservation is valid, and stands for a claim that did not
// have to be counted.
type Reservation struct {
	budget *Budget
	charge *charge // nil once released
	abort  func()
	pin    bool
	// since is the time at which the claim was granted, and retired is the value of Budget.retired
	// at that time.
	since   time.Time
	retired int64
	// released is closed by Release. It is nil unless the reservation was aborted for keeping too
	// many replaced rows in memory.
	released chan struct{}
}

// Reserve waits until a claim is granted. It fails with [mvcc.RetryLater] if that takes too long.
func (b *Budget) Reserve(ctx context.Context, c Claim) (*Reservation, error) {
	if c.Bytes <= Small {
		return nil, nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	// Count a request as at most the budget's capacity. A request of that size is granted only when
	// no other claim is held, just like a larger one. A larger charge would also use up the margin
	// above the capacity that Overdraw needs.
	if c.Request {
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

// Overdraw grants a claim without waiting, for work that cannot be delayed. It lets the total use
// reach 1.5 times the capacity, and beyond that fails with [mvcc.RetryLater]. Unlike
// [Budget.Reserve], it also counts small claims.
//
// The dispatcher of ZooKeeper watch notifications uses Overdraw, and disconnects the watching
// clients if it fails.
func (b *Budget) Overdraw(c Claim) (*Reservation, error) {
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

// Data returns the content that the reservation is for, in pieces. Among reservations with the same
// [Claim.Key], only the first to call Data runs build, and the others share its result. The caller
// must not modify the result.
func (r *Reservation) Data(build func() [][]byte) [][]byte {
	if r == nil {
		return build()
	}
	c := r.charge
	c.build.Do(func() { c.data = build() })
	return c.data
}

// Received records that the client's request has arrived completely. The reservation is then no
// longer aborted (see [Claim.Abort]), because the client is not the cause of any further delay.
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

// The caller of each of the following methods must hold b.mu.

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

// wait blocks until c is granted, and returns an error if ctx is canceled or the claim is refused.
// The caller must hold b.mu, which wait releases while it blocks.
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

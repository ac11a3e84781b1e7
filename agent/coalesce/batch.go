package coalesce

import (
	"sync"
	"time"
)

// A batch takes no more items once it has BatchCount or BatchBytes.
const (
	BatchCount = 256
	BatchBytes = 1 << 20
)

// maxBatchDelay is how long a batch waits for the previous one. Without a leader, batches would otherwise
// pile up, and be sent long after their callers have given up.
const maxBatchDelay = 50 * time.Millisecond

// maxLinger is the longest that a batch waits for the callers of the previous one to write again.
const maxLinger = 2 * time.Millisecond

// Batcher merges the writes of concurrent callers into one log entry. A key has one batch in flight, because more
// would be smaller, and lower the throughput. Concurrent callers that write repeatedly would split into two groups
// that take turns, so a batch briefly waits for those of the previous one. A single caller never waits.
type Batcher[T, R any] struct {
	// Send executes items, and returns one result for each or an error for all.
	Send func(key string, items []T) ([]R, error)

	mu sync.Mutex
	// newest holds the last unfinished batch of each key.
	newest map[string]*group[T, R]
	// expected is set when a batch ends.
	expected expectation
}

// expectation is the number of items that the next batch of a key waits for, and until when.
type expectation struct {
	key   string
	items int
	until time.Time
}

// group is a batch. It is sent by the caller of its first item.
type group[T, R any] struct {
	items        []T
	count, bytes int
	previous     <-chan struct{} // nil if there is none
	sealed       bool
	// gathered is closed when the batch has wanted items. Both are zero unless it lingers.
	wanted   int
	gathered chan struct{}

	done    chan struct{} // closed once results or err is set
	results []R
	err     error
}

// Do executes an item that holds count requests with a size in bytes. Only items with the same key share a
// batch; it is the token, because the leader authorizes an entry as a whole.
func (b *Batcher[T, R]) Do(key string, item T, count, bytes int) (result R, err error) {
	e, at := b.join(key, item, count, bytes)
	if at == 0 {
		b.send(key, e)
	}
	if <-e.done; e.err != nil {
		return result, e.err
	}
	return e.results[at], nil
}

func (b *Batcher[T, R]) join(key string, item T, count, bytes int) (e *group[T, R], at int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e = b.newest[key]; {
	case e == nil:
		e = &group[T, R]{done: make(chan struct{})}
	case e.sealed || e.count >= BatchCount || e.bytes+bytes > BatchBytes:
		e = &group[T, R]{done: make(chan struct{}), previous: e.done}
	}
	if b.newest == nil {
		b.newest = map[string]*group[T, R]{}
	}
	b.newest[key] = e
	e.items, e.count, e.bytes = append(e.items, item), e.count+count, e.bytes+bytes
	if len(e.items) == e.wanted {
		close(e.gathered)
	}
	return e, len(e.items) - 1
}

func (b *Batcher[T, R]) send(key string, e *group[T, R]) {
	if e.previous != nil {
		select {
		case <-e.previous:
		case <-time.After(maxBatchDelay):
		}
	}
	b.seal(key, e)
	began := time.Now()
	e.results, e.err = b.Send(key, e.items)

	b.mu.Lock()
	defer b.mu.Unlock()
	b.expected = expectation{key, len(e.items), time.Now().Add(min(time.Since(began)/2, maxLinger))}
	if next := b.newest[key]; next == e {
		delete(b.newest, key)
	} else if next != nil && !next.sealed {
		b.expected.items += len(next.items)
	}
	close(e.done)
}

// seal waits for the expected items, unless the batch is already large, and then closes it to further ones.
func (b *Batcher[T, R]) seal(key string, e *group[T, R]) {
	b.mu.Lock()
	defer b.mu.Unlock()
	small := e.count < BatchCount/2 && e.bytes < BatchBytes/2 && b.newest[key] == e
	if wait := time.Until(b.expected.until); small && wait > 0 && b.expected.key == key && len(e.items) < b.expected.items {
		e.wanted, e.gathered = min(b.expected.items, BatchCount), make(chan struct{})
		b.mu.Unlock()
		select {
		case <-e.gathered:
		case <-time.After(wait):
		}
		b.mu.Lock()
	}
	e.sealed = true
}

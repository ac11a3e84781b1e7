package coalesce

import (
	"sync"
	"time"
)

// A batch accepts no more items once it holds BatchCount requests or BatchBytes bytes.
const (
	BatchCount = 256
	BatchBytes = 1 << 20
)

// maxBatchDelay is the longest time that a batch waits for the previous batch to finish. Without
// this limit, batches would pile up while the cluster has no leader, and be sent long after their
// callers had given up.
const maxBatchDelay = 50 * time.Millisecond

// maxLinger is the longest time that a batch waits for the callers of the previous batch to submit
// their next writes.
const maxLinger = 2 * time.Millisecond

// Batcher merges the writes of concurrent callers into one Raft log entry. Each key normally has
// only one batch in flight, because concurrent batches would be smaller and lower the throughput.
//
// Before a batch is sent, it briefly waits for the callers of the previous batch. Otherwise,
// callers that write in a loop would split into two groups that take turns. A single caller never
// waits.
type Batcher[T, R any] struct {
	// Send executes items, and returns one result for each or an error for all.
	Send func(key string, items []T) ([]R, error)

	mu sync.Mutex
	// newest holds the last unfinished batch of each key.
	newest map[string]*group[T, R]
	// expected says how many items the next batch should wait for before it is sent. It is set when
	// a batch finishes.
	expected expectation
}

// expectation is the number of items that the next batch of a key waits for, and until when.
type expectation struct {
	key   string
	items int
	until time.Time
}

// group is one batch of items. The caller that added its first item sends it.
type group[T, R any] struct {
	items        []T
	count, bytes int
	previous     <-chan struct{} // closed when the previous batch ends; may be nil
	sealed       bool
	// wanted is the number of items that the batch is waiting for, and gathered is closed when it
	// has that many. Both are zero if the batch does not wait for items.
	wanted   int
	gathered chan struct{}

	done    chan struct{} // closed once results or err is set
	results []R
	err     error
}

// Do adds item to a batch, waits until the batch has been sent, and returns the item's result.
// count is the number of requests in the item, and bytes is its size.
//
// Only items with the same key share a batch. Callers use the ACL token as the key, because the
// leader authorizes a log entry as a whole.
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

// seal closes a batch to further items. If the batch is still small, seal first waits briefly for
// the expected items.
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

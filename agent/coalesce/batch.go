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

// Batcher merges the writes of concurrent callers into one log entry. A write is sent at once if none with
// its key is in flight. More batches in flight would be smaller, and lower the throughput.
type Batcher[T, R any] struct {
	// Send executes items, and returns one result for each or an error for all.
	Send func(key string, items []T) ([]R, error)

	mu sync.Mutex
	// newest holds the last unfinished batch of each key.
	newest map[string]*group[T, R]
}

// group is a batch. It is sent by the caller of its first item.
type group[T, R any] struct {
	items        []T
	count, bytes int
	previous     <-chan struct{} // nil if there is none
	sealed       bool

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
	return e, len(e.items) - 1
}

func (b *Batcher[T, R]) send(key string, e *group[T, R]) {
	if e.previous != nil {
		select {
		case <-e.previous:
		case <-time.After(maxBatchDelay):
		}
	}
	b.mu.Lock()
	e.sealed = true
	b.mu.Unlock()

	e.results, e.err = b.Send(key, e.items)
	close(e.done)

	b.mu.Lock()
	defer b.mu.Unlock()
	if b.newest[key] == e {
		delete(b.newest, key)
	}
}

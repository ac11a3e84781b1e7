package dnsserver

import (
	"context"
	"errors"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/kv/mvcc"
)

// A goroutine that reads a batch of UDP queries answers those queries one after another. A query
// that waited there, for example for a recursor, would delay the rest of the batch. The reader
// therefore only attempts each query, and postpones the query unless it is known not to wait. A
// worker then answers a postponed query from the beginning, with the same code.
//
// Three rules keep waits out of a batch, also those that future code adds:
//
//   - Only the kinds of name that [query.suitsBatch] lists are attempted.
//   - [read] uses only [MemoryLookup], which has no context to wait on.
//   - Any other attempt to wait on the query's context ends at once, and postpones the query.
//
// An attempt that is postponed must have no lasting effect, or the query would count twice.

// errPostponed ends an attempt to answer a query within its batch. It never reaches a client.
var errPostponed = errors.New("the query is postponed")

// batchContext is the context of an attempt to answer a query within its batch. A reader reuses
// one batchContext for all of its queries.
type batchContext struct {
	client    netip.Addr
	postponed atomic.Bool
	// lookup is the result of the attempt's catalog lookup, if there was one. The worker reuses the
	// result, so that the lookup counts only once in the metrics of the store.
	lookup lookupResult
}

// lookupResult is the result of a successful catalog lookup. value is nil if there is no result.
type lookupResult struct {
	value any
	meta  mvcc.Meta
}

// reset prepares the context for the query of a client.
func (c *batchContext) reset(client netip.Addr) {
	c.client, c.lookup.value = client, nil
	c.postponed.Store(false)
}

// Deadline reports that the attempt has no deadline.
func (c *batchContext) Deadline() (time.Time, bool) { return time.Time{}, false }

// Done postpones the query, and returns a closed channel.
func (c *batchContext) Done() <-chan struct{} {
	c.postponed.Store(true)
	done := make(chan struct{})
	close(done)
	return done
}

// Err postpones the query, and returns [context.Canceled].
func (c *batchContext) Err() error {
	c.postponed.Store(true)
	return context.Canceled
}

// Value returns the client's address.
func (c *batchContext) Value(key any) any {
	if _, ok := key.(clientKey); ok {
		return c.client
	}
	return nil
}

// inBatch reports whether the query is being attempted within its batch, where it must not wait.
func (q *query) inBatch() bool { return q.batch != nil }

// postpone marks the query to be answered again by a worker goroutine. The caller should return
// without completing the reply, which will be discarded.
func (q *query) postpone() { q.batch.postponed.Store(true) }

// isPostponed reports whether the query was passed on to a worker goroutine, so that the reply of
// this attempt will be discarded.
func (q *query) isPostponed() bool { return q.inBatch() && q.batch.postponed.Load() }

// suitsBatch reports whether the question is of a kind that memory alone can usually answer.
func (q *query) suitsBatch() bool {
	if q.zone == nil || inReverseZone(q.name) || q.qtype == dns.TypeSOA || q.qtype == dns.TypeNS {
		return false
	}
	switch q.parseName().kind {
	case serviceName, weightedName, nodeName, addressName, unknownName:
		return true
	default:
		return false
	}
}

// answerSuitsBatch reports whether the answer from plan p is quick enough to build within a batch
// of UDP queries. An answer with host names is not, because resolving them can wait for recursors.
// A large answer is not either: it does not wait, but worker goroutines can build many of them in
// parallel on all cores.
func (q *query) answerSuitsBatch(p *plan, weighted bool) bool {
	records := min(len(p.candidates), q.maxAnswers)
	if weighted && q.qtype != dns.TypeSRV {
		records = 1
	}
	return !p.hosts && records <= maxBatchRecords
}

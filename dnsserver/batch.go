package dnsserver

import (
	"context"
	"errors"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/internal/mvcc"
)

// A goroutine that reads a batch of UDP queries answers those queries one after another. A query
// that blocked there, for example on a recursor, would delay the rest of the batch. That goroutine
// therefore answers a query only if doing so is known not to block. Otherwise it postpones the
// query: a goroutine of [packetWorkers] answers it again from the beginning, with the same code.
//
// Three rules keep the reading goroutine from blocking, even in code that is added later:
//
//   - It tries only the kinds of name that [query.suitsBatch] lists.
//   - [read] uses only [Lookup.TryRead], which has no context to wait on.
//   - Any other wait on the query's context ends at once, and postpones the query.
//
// The work that is done before a query is postponed must have no lasting effect, such as
// incrementing a metric. Otherwise the effect would happen twice.

// errPostponed means that a UDP query must be answered on another goroutine, for example because it
// could block. It never reaches a client.
var errPostponed = errors.New("the query is postponed")

// batchContext is the context of a UDP query while the goroutine that has read it tries to answer
// it without blocking. That goroutine reuses one batchContext for all of its queries.
type batchContext struct {
	client    netip.Addr
	postponed atomic.Bool
	// lookup is the result of the query's catalog lookup, if there was one. If the query is then
	// passed to another goroutine, that goroutine reuses the result, so that the store's metrics
	// count the lookup only once.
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

// Deadline reports that the context has no deadline.
func (c *batchContext) Deadline() (time.Time, bool) { return time.Time{}, false }

// Done returns a closed channel, so that the caller does not block. It also marks the query to be
// answered again on a goroutine that may block.
func (c *batchContext) Done() <-chan struct{} {
	c.postponed.Store(true)
	done := make(chan struct{})
	close(done)
	return done
}

// Err returns [context.Canceled]. Like Done, it marks the query to be answered again on a goroutine
// that may block.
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

// inBatch reports whether the query is being answered by the goroutine that reads batches of UDP
// packets. That goroutine must not block.
func (q *query) inBatch() bool { return q.batch != nil }

// postpone marks the query to be answered again by a worker goroutine. The caller should return
// without completing the reply, which will be discarded.
func (q *query) postpone() { q.batch.postponed.Store(true) }

// isPostponed reports whether the query is marked to be answered again on another goroutine. The
// reply that is being built now will then be discarded.
func (q *query) isPostponed() bool { return q.inBatch() && q.batch.postponed.Load() }

// suitsBatch reports whether the question is of a kind that can usually be answered from memory,
// without blocking.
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

// answerSuitsBatch reports whether the answer from plan p is quick enough to build on the goroutine
// that reads batches of UDP queries. Two kinds of answer are left to other goroutines:
//
//   - An answer with host names, because resolving them can block on recursors.
//   - A large answer, because separate goroutines can build many such answers in parallel on all
//     cores.
func (q *query) answerSuitsBatch(p *plan, weighted bool) bool {
	records := min(len(p.candidates), q.maxAnswers)
	if weighted && q.qtype != dns.TypeSRV {
		records = 1
	}
	return !p.hosts && records <= maxBatchRecords
}

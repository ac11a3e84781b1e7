package dnsserver

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/limit/fair"
)

// queryContext is a context with a deadline. It creates the timer only when Done or
// Err is called, because most lookups are answered from memory and need none.
type queryContext struct {
	context.Context
	deadline time.Time
	// client is the address that the query came from.
	client netip.Addr
	// earlier is nil unless the goroutine that read this UDP query has passed it to a worker. It
	// then holds the catalog result that the reading goroutine had already found, if any.
	earlier *lookupResult

	mu     sync.Mutex
	inner  context.Context
	cancel context.CancelFunc
	ended  bool
}

func newQueryContext(parent context.Context, timeout time.Duration, client netip.Addr) *queryContext {
	return &queryContext{Context: parent, deadline: time.Now().Add(timeout), client: client}
}

// clientKey is the context key under which the client's address is stored.
type clientKey struct{}

// clientOf returns the address of the client whose query has the context, or an invalid address.
func clientOf(ctx context.Context) netip.Addr {
	switch c := ctx.(type) { // Value would allocate the address on the heap
	case *batchContext:
		return c.client
	case *queryContext:
		return c.client
	}
	client, _ := ctx.Value(clientKey{}).(netip.Addr)
	return client
}

// wasPostponed reports whether ctx belongs to a UDP query that a worker is answering after the
// attempt within its batch was postponed.
func wasPostponed(ctx context.Context) bool {
	c, ok := ctx.(*queryContext)
	return ok && c.earlier != nil
}

// Value returns the client's address for clientKey and [fair.SourceKey], and otherwise the parent
// context's value.
func (c *queryContext) Value(key any) any {
	switch key.(type) {
	case clientKey:
		return c.client
	case fair.SourceKey:
		return c.client.String()
	}
	return c.Context.Value(key)
}

// Deadline returns the time by which the query must be answered.
func (c *queryContext) Deadline() (time.Time, bool) { return c.deadline, true }

// Done returns a channel that is closed when the deadline passes, the parent ends or
// the query is answered.
func (c *queryContext) Done() <-chan struct{} { return c.started().Done() }

// Err returns the reason why Done is closed.
func (c *queryContext) Err() error { return c.started().Err() }

func (c *queryContext) started() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inner == nil {
		c.inner, c.cancel = context.WithDeadline(c.Context, c.deadline)
		if c.ended {
			c.cancel()
		}
	}
	return c.inner
}

// end cancels the context after the query is answered.
func (c *queryContext) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	if c.cancel != nil {
		c.cancel()
	}
}

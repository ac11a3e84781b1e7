package zookeeper

import (
	"context"
	"sync"

	"github.com/muster-sd/muster/kv/znode"
)

// proposer merges the batches of connections that wait for the log at the same time. Only
// connections with the same token share an entry, because the leader authorizes it as a whole.
type proposer struct {
	store Store

	mu    sync.Mutex
	lanes map[string]*lane // by token
}

// lane holds the unfinished entries of one token.
type lane struct {
	inFlight chan struct{} // semaphore
	entries  int
	// open is the entry that still takes batches, or nil.
	open *entry
}

// entry is a command that the connection with its first batch proposes.
type entry struct {
	command         znode.Write
	requests, bytes int

	done    chan struct{} // closed once written or err is set
	written *znode.Written
	err     error
}

// propose executes a non-empty batch of the given size in bytes, and returns its outcomes.
func (p *proposer) propose(ctx context.Context, token string, b znode.Batch, size int) (znode.Written, error) {
	l, e, offset := p.join(token, b, size)
	if offset == 0 {
		p.send(ctx, token, l, e)
	}
	if <-e.done; e.err != nil {
		return znode.Written{}, e.err
	}
	return znode.Written{Zxid: e.written.Zxid, Outcomes: e.written.Outcomes[offset:][:len(b.Requests)]}, nil
}

// join adds a batch to an entry, and returns the position of its first request there.
func (p *proposer) join(token string, b znode.Batch, size int) (l *lane, e *entry, offset int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l = p.lanes[token]; l == nil {
		l = &lane{inFlight: make(chan struct{}, entriesInFlight)}
		p.lanes[token] = l
	}
	if l.open == nil || l.open.requests >= maxEntryRequests || l.open.bytes+size > maxEntryBytes {
		l.open = &entry{done: make(chan struct{})}
		l.entries++
	}
	e, offset = l.open, l.open.requests
	e.command.Batches = append(e.command.Batches, b)
	e.requests += len(b.Requests)
	e.bytes += size
	return l, e, offset
}

// send proposes an entry when its turn comes.
func (p *proposer) send(ctx context.Context, token string, l *lane, e *entry) {
	l.inFlight <- struct{}{}
	p.mu.Lock()
	if l.open == e {
		l.open = nil
	}
	p.mu.Unlock()

	e.written, e.err = p.store.Write(ctx, token, &e.command)
	close(e.done)
	<-l.inFlight

	p.mu.Lock()
	defer p.mu.Unlock()
	if l.entries--; l.entries == 0 {
		delete(p.lanes, token)
	}
}

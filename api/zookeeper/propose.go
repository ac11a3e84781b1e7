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

	mu sync.Mutex
	// newest holds the last unfinished entry of each token.
	newest map[string]*entry
}

// entry is a command that the connection with its first batch proposes, once the token's previous
// entry is done. More entries in flight would be smaller, and lower the throughput.
type entry struct {
	command         znode.Write
	requests, bytes int
	previous        <-chan struct{} // nil if there is none
	sealed          bool            // takes no more batches

	done    chan struct{} // closed once written or err is set
	written *znode.Written
	err     error
}

// propose executes a non-empty batch of the given size in bytes, and returns its outcomes.
func (p *proposer) propose(ctx context.Context, token string, b znode.Batch, size int) (znode.Written, error) {
	e, offset := p.join(token, b, size)
	if offset == 0 {
		p.send(ctx, token, e)
	}
	if <-e.done; e.err != nil {
		return znode.Written{}, e.err
	}
	return znode.Written{Zxid: e.written.Zxid, Outcomes: e.written.Outcomes[offset:][:len(b.Requests)]}, nil
}

// join adds a batch to an entry, and returns the position of its first request there.
func (p *proposer) join(token string, b znode.Batch, size int) (e *entry, offset int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch e = p.newest[token]; {
	case e == nil:
		e = &entry{done: make(chan struct{})}
	case e.sealed || e.requests >= maxEntryRequests || e.bytes+size > maxEntryBytes:
		e = &entry{done: make(chan struct{}), previous: e.done}
	}
	p.newest[token], offset = e, e.requests
	e.command.Batches = append(e.command.Batches, b)
	e.requests += len(b.Requests)
	e.bytes += size
	return e, offset
}

// send proposes an entry when its turn comes.
func (p *proposer) send(ctx context.Context, token string, e *entry) {
	if e.previous != nil {
		<-e.previous
	}
	p.mu.Lock()
	e.sealed = true
	p.mu.Unlock()

	e.written, e.err = p.store.Write(ctx, token, &e.command)
	close(e.done)

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.newest[token] == e {
		delete(p.newest, token)
	}
}

package forward

import (
	"context"
	"sync"

	"github.com/muster-sd/muster/internal/mvcc"
)

// differ reports whether two generations are both known and differ, which means that the servers
// were replaced or recovered between the two responses.
func differ(a, b mvcc.Generation) bool { return a.Known && b.Known && a != b }

// generationWatch tracks the generation in the servers' responses, which changes when the servers
// are replaced or recovered. The indexes of a new cluster start from one again, so its changes
// would not wake a blocking query that has an index from the previous cluster.
type generationWatch struct {
	mu      sync.Mutex
	current mvcc.Generation
	// highest is the highest index of any response since the servers were last replaced or
	// recovered. previous is the highest index from before that.
	highest, previous uint64
	// lifetime is canceled when the generation changes, which ends the blocking queries that are in
	// progress.
	lifetime context.Context
	end      context.CancelFunc
}

// note records the generation and the index of a response. If the generation differs from the known
// one and the server has no leader, the response is ignored, because that server may still have the
// data from before a recovery.
func (g *generationWatch) note(meta mvcc.Meta) {
	if meta.Generation.Cluster == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if differ(g.current, meta.Generation) {
		if !meta.KnownLeader {
			return
		}
		if g.lifetime != nil {
			g.end()
		}
		g.lifetime, g.previous, g.highest = nil, g.highest, 0
	}
	g.current, g.highest = meta.Generation, max(g.highest, meta.Index)
}

func (g *generationWatch) latest() mvcc.Generation {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.current
}

// outdated reports whether a blocking query's index must date from before the servers were last
// replaced or recovered. That is the case if no response since then has reached the index, but an
// earlier response did.
func (g *generationWatch) outdated(index uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.highest < index && index <= g.previous
}

// context returns a context that is canceled when a response shows that the servers were replaced
// or recovered.
func (g *generationWatch) context() context.Context {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.lifetime == nil {
		g.lifetime, g.end = context.WithCancel(context.Background())
	}
	return g.lifetime
}

// WatchGeneration calls changed whenever a response shows that the servers were replaced or
// recovered, until ctx is done.
func (s *Store) WatchGeneration(ctx context.Context, changed func()) error {
	for generation := s.generation.context(); ; changed() {
		select {
		case <-ctx.Done():
			return nil
		case <-generation.Done():
			generation = s.generation.context()
		}
	}
}

// fetchInGeneration is like fetch, but a blocking query also returns when the servers are replaced
// or recovered, which changes their generation.
func (s *Store) fetchInGeneration(ctx context.Context, o mvcc.ReadOptions, q any, query []byte) (answer, error) {
	if o.Index > 0 {
		waiting, cancel := context.WithCancel(ctx)
		defer cancel()
		stop := context.AfterFunc(s.generation.context(), cancel)
		if a, err := s.fetch(waiting, o, q, query); stop() || err == nil || ctx.Err() != nil {
			return a, err
		}
		o.Index, o.Wait = 0, 0
	}
	return s.fetch(ctx, o, q, query)
}

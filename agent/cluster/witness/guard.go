package witness

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// guard decides which calls may use one RPC connection. The decision belongs to the connection,
// because the same node ID can lead to another copy of a server at any time.
type guard struct {
	w           *Witness
	id, address string
	admitted    atomic.Bool

	// lock lets only one call compare at a time, and guards the next fields. It is a channel
	// because it is held during the comparison.
	lock     chan struct{}
	failure  error
	failedAt time.Time
}

// Guard implements [rpc.Witness].
func (w *Witness) Guard(id, address string) rpc.Guard {
	return (&guard{w: w, id: id, address: address, lock: make(chan struct{}, 1)}).permit
}

func (g *guard) permit(ctx context.Context, r *rpc.QueryRequest, call callFunc) error {
	if g.admitted.Load() || isCall(r, method.Keepalive) { // a keepalive call compares by itself
		return nil
	}
	err := g.compare(ctx, call)
	if _, refused := errors.AsType[*RefusalError](err); err != nil && !refused && !needsLeader(r) && g.w.isOfOwnCluster(g.id) {
		return nil // operators and DNS need these calls most during an outage
	}
	return err
}

func (g *guard) compare(ctx context.Context, call callFunc) error {
	if g.w.knows(g.id, g.address) {
		g.admitted.Store(true)
		return nil
	}
	select {
	case g.lock <- struct{}{}:
		defer func() { <-g.lock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if g.admitted.Load() {
		return nil
	}
	if g.failure != nil && time.Since(g.failedAt) < retryPause {
		return g.failure
	}
	err := g.w.compare(ctx, g.w.request(), call)
	if ctx.Err() == nil {
		g.failure, g.failedAt = err, time.Now()
	}
	g.admitted.Store(err == nil)
	return err
}

func isCall(r *rpc.QueryRequest, m method.Method) bool {
	return len(r.Query) > 0 && r.Query[0] == m.Number
}

// needsLeader reports whether a call writes to the agent's own datacenter, or reads data there that
// must be current. A server passes [method.Relay], and commands for other datacenters, on without
// its own leader.
func needsLeader(r *rpc.QueryRequest) bool {
	if len(r.Query) == 0 { // a command
		return r.Options.Datacenter == ""
	}
	if isCall(r, method.Restore) {
		return true
	}
	readsData := r.Query[0] < method.First || isCall(r, method.Differences) || isCall(r, method.ListDifferences)
	return readsData && r.Options.Mode != mvcc.Stale
}

// Admit returns nil if the agent may relay an etcd or ZooKeeper connection to a server. Such a
// connection can carry a write at any later time, so there is no exception for reads.
func (w *Witness) Admit(ctx context.Context, server gossip.Member) error {
	address := server.ServerAddress()
	if w.knows(server.ID, address) {
		return nil
	}
	return w.compare(ctx, w.request(), w.outside(server.ID, address))
}

// knows reports whether the agent may use the server at an RPC address without a comparison. That
// is the case if all live servers run where the latest statement has listed them, so a cluster that
// stays in place needs no additional round trip.
//
// The other servers count too, because a known server would pass a write on to an outdated leader.
func (w *Witness) knows(id, address string) bool {
	servers := w.Pool.Servers()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.memory.Cluster == "" {
		return true
	}
	listed := false
	for _, m := range servers {
		if m.Status != gossip.Alive {
			continue
		}
		if !slices.Contains(w.memory.Live, m.AddrPort()) || !mayBelongTo(m, w.memory.Cluster) {
			return false
		}
		listed = listed || (m.ID == id && m.ServerAddress() == address)
	}
	return listed
}

// isOfOwnCluster reports whether the pool lists a server that may belong to the remembered cluster.
func (w *Witness) isOfOwnCluster(id string) bool {
	w.mu.Lock()
	cluster := w.memory.Cluster
	w.mu.Unlock()
	return slices.ContainsFunc(w.Pool.Servers(), func(m gossip.Member) bool { return m.ID == id && mayBelongTo(m, cluster) })
}

// mayBelongTo reports whether a server announces the given cluster ID, or none yet.
func mayBelongTo(server gossip.Member, cluster string) bool {
	return server.Tags[gossip.ClusterTag] == "" || server.Tags[gossip.ClusterTag] == cluster
}

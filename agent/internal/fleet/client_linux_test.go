package fleet

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/peer"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/kv/mvcc"
)

const instances = 10 // per service

var watches = flag.Int("watches", 3, "blocking queries per simulated agent")

// serverList stands in for the gossip pool of all simulated agents.
type serverList struct {
	atomic.Pointer[[]gossip.Member]
}

func (l *serverList) Servers() []gossip.Member         { return *l.Load() }
func (l *serverList) RTT(string) (time.Duration, bool) { return 0, false }

func (l *serverList) resolve(id string) (string, error) {
	for _, s := range l.Servers() {
		if s.ID == id {
			return s.Addr.String() + ":8300", nil
		}
	}
	return "", fmt.Errorf("server %s has failed", id)
}

// client is a simulated agent: the real RPC client, server selection and anti-entropy sync, with
// one instance, one TTL check, a keepalive RPC and blocking queries.
type client struct {
	number   int
	node     catalog.Node
	calls    *rpc.Client
	store    *forward.Store
	registry *local.Registry

	// offline is locked while the keepalive RPC is down, and holds back new reads. Their retries would
	// send nothing, but those of thousands of agents would use up the CPU time of the one host.
	offline   sync.RWMutex
	connected atomic.Bool
	// seen is the round in the last result of each watch that had all instances.
	seen []atomic.Int64
}

func serviceOf(number int) string {
	return fmt.Sprint("service-", (number+*watches**agents)%*agents/instances)
}

func nodeOf(number int) catalog.Node {
	return catalog.Node{
		ID: fmt.Sprintf("%08x-1111-4222-8333-444444444444", number), Name: fmt.Sprint("client-", number), Address: membersAddr.Addr().String(),
	}
}

func newClient(number int, servers *serverList) (*client, error) {
	c := &client{number: number, node: nodeOf(number), seen: make([]atomic.Int64, *watches)}
	members := func() int { return *agents }
	dialer := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(clientAddr(number), 0))}
	c.calls = rpc.NewClient(rpc.ClientConfig{ID: c.node.ID, Members: members, Resolve: servers.resolve, Dial: func(ctx context.Context, address string) (net.Conn, error) {
		return dialer.DialContext(ctx, "tcp", address)
	}})
	c.store = forward.New(forward.Config{
		ID: c.node.ID, Datacenter: "dc1", Pool: servers, Calls: c.calls, Hold: 7 * time.Second, Now: time.Now, TimeoutFactor: c.calls.TimeoutFactor,
	})
	var err error
	c.registry, err = local.New(local.Config{Node: c.node, Members: members, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, err
	}
	return c, c.registry.Load([]check.Registration{{
		Service: catalog.Service{ID: "app", Name: serviceOf(number), Port: 80},
		Checks:  []check.Definition{{ID: "app", Name: "app", TTL: time.Hour, Status: health.Passing}},
	}}, nil)
}

func (c *client) run(ctx context.Context) {
	defer c.calls.Close()
	c.offline.Lock()
	var group sync.WaitGroup
	group.Go(func() { _ = c.registry.Run(ctx, c) })
	for i := range *watches {
		group.Go(func() { c.watch(ctx, i) })
	}
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		id := c.store.Servers.List()[0]
		_ = c.calls.Query(ctx, id, &rpc.QueryRequest{Query: []byte{peer.Keepalive}}, func(rpc.Reply) error {
			c.connected.Store(true)
			c.store.Servers.Served(id)
			c.offline.Unlock()
			return nil
		})
		if c.connected.Swap(false) {
			c.offline.Lock()
		}
		c.store.Servers.Failed(id)
	}
	group.Wait()
}

// watch follows the instances of a service, as the DNS cache does.
func (c *client) watch(ctx context.Context, i int) {
	o := mvcc.ReadOptions{Mode: mvcc.Stale}
	for ctx.Err() == nil {
		entries, meta, err := read[[]health.Entry](ctx, c, o, &health.ServiceQuery{Service: serviceOf(c.number - *agents/50 - i*instances)})
		if err != nil {
			o.Index, o.Wait = 0, 0
			time.Sleep(500 * time.Millisecond)
			continue
		}
		o.Index, o.Wait = meta.Index, 5*time.Minute
		if len(entries) == instances {
			c.seen[i].Store(roundOf(entries))
		}
	}
}

// roundOf returns the highest round in the output of a service's checks. The first round has no output.
func roundOf(entries []health.Entry) int64 {
	round := int64(1)
	for _, e := range entries {
		for _, c := range e.Checks {
			if n, err := strconv.ParseInt(c.Output, 10, 64); err == nil {
				round = max(round, n)
			}
		}
	}
	return round
}

func read[T any](ctx context.Context, c *client, o mvcc.ReadOptions, q any) (T, mvcc.Meta, error) {
	c.offline.RLock()
	store := c.store
	c.offline.RUnlock()
	value, meta, err := store.Read(ctx, o, q)
	typed, _ := value.(T)
	return typed, meta, err
}

func (c *client) NodeServices(ctx context.Context, o mvcc.ReadOptions, q *catalog.NodeServices) (*catalog.NodeDetail, mvcc.Meta, error) {
	return read[*catalog.NodeDetail](ctx, c, o, q)
}

func (c *client) NodeChecks(ctx context.Context, o mvcc.ReadOptions, q *health.NodeChecks) ([]*health.Check, mvcc.Meta, error) {
	return read[[]*health.Check](ctx, c, o, q)
}

func (c *client) Register(ctx context.Context, o mvcc.WriteOptions, r *health.Register) error {
	_, err := c.store.Apply(ctx, o, r)
	return err
}

func (c *client) Deregister(ctx context.Context, o mvcc.WriteOptions, d *catalog.Deregister) error {
	_, err := c.store.Apply(ctx, o, d)
	return err
}

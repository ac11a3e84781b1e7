package fleet

import (
	"bytes"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/local/localtest"
	"github.com/muster-sd/muster/agent/replica/subscription"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/routing/forward/forwardtest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/agent/transport/rpc/rpctest"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

const (
	instances    = 10 // per small service
	largeService = "large"
	// These are the secrets of the cluster's tokens. agentToken may write all nodes and services.
	managementToken = "11111111-2222-4333-8444-000000000000"
	agentToken      = "11111111-2222-4333-8444-000000000001"
)

var (
	watches = flag.Int("watches", 50, "names that each simulated agent follows, including the large service")
	large   = flag.Int("large", 1000, "instances of the large service")
)

// serverList stands in for the gossip pool of all simulated agents.
type serverList struct {
	atomic.Pointer[[]gossip.Member]
}

func (l *serverList) Servers() []gossip.Member         { return *l.Load() }
func (l *serverList) RTT(string) (time.Duration, bool) { return 0, false }

func (l *serverList) Resolve(id string) (string, error) {
	for _, s := range l.Servers() {
		if s.ID == id {
			return s.Addr.String() + ":8300", nil
		}
	}
	return "", fmt.Errorf("server %s has failed", id)
}

func (*serverList) Live() int             { return *agents }
func (*serverList) Leaving() bool         { return false }
func (*serverList) Expects(string) bool   { return false }
func (*serverList) FollowsRecovery() bool { return false }

// client is a simulated agent: the real RPC client, server selection and anti-entropy sync, with
// instances that have a TTL check each, a keepalive RPC and a subscription.
type client struct {
	number   int
	node     catalog.Node
	calls    *rpc.Client
	store    *forward.Store
	registry *local.Registry

	// offline is locked while the keepalive RPC is down, so that the agent starts no new reads.
	// Their retries would send nothing, but with thousands of agents they would use up the host's
	// CPU time.
	offline   sync.RWMutex
	connected atomic.Bool
	// followed holds the queries of the agent's subscription. Thousands of agents on one host
	// cannot keep the results in memory. Each agent therefore keeps only their checksums, and
	// records in seen the last round of changes that each result contained.
	followed []subscription.Query
	seen     []atomic.Int64
	// connections counts the agent's connections that a server has admitted. received counts the
	// bytes that the agent's subscription has received.
	connections, received atomic.Int64
	consumers             simulatedConsumers
	unsynced              syncTag
	writeDelay            atomic.Int64
}

// lastSums holds a recent checksum of each query's result. A new agent subscribes with that
// checksum, because transferring the full initial results to all agents would take minutes on one
// host.
var lastSums = cache.New[string, subscription.Checksum](1<<16, 0)

type tokens struct{}

func (tokens) Agent() string   { return agentToken }
func (tokens) Files() string   { return agentToken }
func (tokens) Default() string { return agentToken }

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
	dialer := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(clientAddr(number), 0))}
	d := rpctest.Dialer(c.node.ID, "", nil)
	d.Servers, d.Net = servers, func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dialer.DialContext(ctx, "tcp", address)
		if err == nil {
			conn = &countedConn{Conn: conn, count: &c.connections}
		}
		return conn, err
	}
	c.calls = rpc.NewClient(rpc.ClientConfig{Dialer: d, Members: servers, Logger: slog.New(slog.DiscardHandler)})
	c.store = forwardtest.New(forward.Config{
		ID: c.node.ID, Datacenter: "dc1", Pool: servers, Calls: c.calls, Hold: 7 * time.Second, Timing: c.calls,
	})
	agent := simulatedAgent{client: c, servers: servers}
	var err error
	c.registry, err = local.New(local.Config{
		Node: c.node, Tokens: tokens{}, Logger: slog.New(slog.DiscardHandler), Pool: agent, Cluster: agent, Memory: agent, Metrics: agent,
		Ports: agent, Prober: agent,
	})
	if err != nil {
		return nil, err
	}
	for i := range *watches {
		q := &health.ServiceQuery{Service: largeService}
		if i > 0 {
			q.Service = serviceOf(number - *agents/50 - i*instances)
		}
		query, err := state.EncodeQuery(q)
		if err != nil {
			return nil, err
		}
		have, _ := cache.Get(lastSums, string(query))
		c.followed = append(c.followed, subscription.Query{Number: uint64(i), Token: agentToken, Query: query, Have: have})
	}
	c.initConsumers()
	own := []check.Registration{registration("app", serviceOf(number))}
	for i := number; i < *large; i += *agents {
		own = append(own, registration(fmt.Sprint(largeService, i / *agents), largeService))
	}
	return c, c.registry.Load(own, nil)
}

func registration(id, service string) check.Registration {
	return check.Registration{
		Service: catalog.Service{ID: id, Name: service, Port: 80},
		Checks:  []check.Definition{{ID: id, Name: id, TTL: time.Hour, Status: health.Passing}},
	}
}

// countedConn increments count at its second write, which happens only after a successful
// handshake.
type countedConn struct {
	net.Conn
	count  *atomic.Int64
	writes atomic.Int64
}

func (c *countedConn) Write(b []byte) (int, error) {
	if c.writes.Add(1) == 2 {
		c.count.Add(1)
	}
	return c.Conn.Write(b)
}

func (c *client) run(ctx context.Context) {
	c.offline.Lock()
	go func() { _ = c.registry.Run(ctx, c) }()
	go func() { _ = c.consumers.surveyor.Run(ctx) }()
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		for _, id := range c.store.Servers.List() { // like the subscription of a real agent
			served, err := c.connect(ctx, id)
			if c.store.Servers.Report(id, err); served {
				break
			}
		}
	}
}

// connect keeps the keepalive RPC and the subscription open at a server, until one of them fails.
func (c *client) connect(ctx context.Context, id string) (served bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var subscribed sync.WaitGroup
	cancel(c.calls.Query(ctx, id, &rpc.QueryRequest{Query: method.Keepalive.Request([]byte(`{"Agent": "fleet"}`))}, func(rpc.Reply) error {
		if c.connected.Swap(true) {
			return nil // a statement for the agent's witness
		}
		c.store.Servers.Served(id)
		c.offline.Unlock()
		subscribed.Go(func() { cancel(c.subscribe(ctx, id)) })
		return nil
	}))
	if served = c.connected.Swap(false); served {
		c.offline.Lock()
	}
	subscribed.Wait()
	return served, context.Cause(ctx)
}

func (c *client) subscribe(ctx context.Context, id string) error {
	request := subscription.Request{Add: c.followed}
	_, _ = rand.Read(request.ID[:])
	var batch subscription.Batch
	return c.calls.Query(ctx, id, &rpc.QueryRequest{From: c.node.ID, Query: method.Subscribe.Request(request.Encode())}, func(r rpc.Reply) error {
		c.received.Add(int64(len(r.Body)))
		if err := batch.Add(r.Body, math.MaxInt); err != nil || r.More {
			return err
		}
		events, err := batch.End()
		for _, e := range events {
			if e.Kind != subscription.Changed && e.Kind != subscription.Confirmed {
				panic(fmt.Sprintf("the server has refused a query: %+v", e))
			}
			if e.Kind == subscription.Changed && e.Number < uint64(len(c.consumers.has)) {
				r.Meta.Index = e.Changed
				c.consumers.has[e.Number].Store(new(consumer.VersionOf(r.Meta)))
			}
			for _, difference := range e.Parts {
				q := &c.followed[e.Number]
				q.Have = subscription.Checksum(difference)
				cache.Put(lastSums, string(q.Query), q.Have, 0)
				c.seen[e.Number].Store(max(c.seen[e.Number].Load(), roundOf(difference)))
			}
		}
		return err
	})
}

// roundOutput returns the check output that identifies a round of changes.
func roundOutput(round int64) string { return fmt.Sprintf("round %04d", round) }

// roundOf returns the highest round number that appears in the output of the encoded checks.
func roundOf(encoded []byte) (round int64) {
	for {
		_, rest, found := bytes.Cut(encoded, []byte("round "))
		if !found {
			return round
		}
		n, _ := strconv.ParseInt(string(rest[:4]), 10, 64)
		round, encoded = max(round, n), rest
	}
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
	time.Sleep(time.Duration(c.writeDelay.Load()))
	_, err := c.store.Apply(ctx, o, r)
	return err
}

func (c *client) Deregister(ctx context.Context, o mvcc.WriteOptions, d *catalog.Deregister) error {
	_, err := c.store.Apply(ctx, o, d)
	return err
}

func (*client) RecordSync(context.Context, mvcc.WriteOptions, string, mvcc.Meta) error { return nil }

// simulatedAgent is the surroundings of a simulated agent's local registry.
type simulatedAgent struct {
	localtest.Agent
	client  *client
	servers *serverList
}

func (a simulatedAgent) Size() int                         { return *agents }
func (a simulatedAgent) Isolated(ctx context.Context) bool { return a.servers.isolated(ctx) }
func (a simulatedAgent) AnnounceSync()                     { a.client.unsynced.set(false) }
func (a simulatedAgent) AnnounceUnsynced()                 { a.client.unsynced.set(true) }

package remote

import (
	"context"
	"log/slog"
	"slices"
	"sync"

	"github.com/muster-sd/muster/agent/gossip/wan"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
)

// Pool lists the servers of all datacenters. [wan.Pool] implements it.
type Pool interface {
	// Datacenters returns the known datacenters, nearest first.
	Datacenters() []string
	Servers(datacenter string) []wan.Server
	Subscribe() (changed <-chan struct{}, cancel func())
}

// Client calls the servers of one datacenter. [rpc.Client] implements it.
type Client interface {
	forward.Caller
	Forget(id string)
	Renew()
	Close() error
}

// Connector creates the clients of a [Gateway].
type Connector interface {
	// Connect returns a new client for the servers of a datacenter. The client expects a certificate
	// for server.<datacenter>.<domain>.
	Connect(datacenter string, servers rpc.Resolver) Client
}

// Config configures a [Gateway].
type Config struct {
	// Datacenter is the name of this server's datacenter.
	Datacenter string
	Pool       Pool
	Connector  Connector
	// State recognizes the secrets of local ACL tokens, which are valid only in this datacenter.
	State   interface{ IsLocalToken(secret string) bool }
	Metrics interface{ Count(metric string) }
	Logger  *slog.Logger
}

// Gateway holds a server's connections to other datacenters.
type Gateway struct {
	*Router
	config Config
	tasks  sync.WaitGroup

	mu          sync.Mutex
	datacenters map[string]*datacenter // nil after Close
}

// NewGateway returns a Gateway, which must be closed.
func NewGateway(c Config) *Gateway {
	g := &Gateway{config: c, datacenters: map[string]*datacenter{}}
	g.Router = newRouter(g)
	return g
}

// Run keeps the gateway's list of remote servers in sync with the WAN pool, until ctx is canceled.
// Connections are therefore open, and outages are known, before the first request arrives.
func (g *Gateway) Run(ctx context.Context) error {
	changed, cancel := g.config.Pool.Subscribe()
	defer cancel()
	for {
		g.sync()
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

func (g *Gateway) sync() {
	g.mu.Lock()
	defer g.mu.Unlock()
	known := g.config.Pool.Datacenters()
	for name, d := range g.datacenters {
		if slices.Contains(known, name) {
			d.setServers(g.config.Pool.Servers(name))
		} else {
			d.stop(errNoPath)
			delete(g.datacenters, name)
		}
	}
	for _, name := range known {
		g.open(name)
	}
}

// open returns the state of another datacenter, and creates it if necessary. It returns nil if the
// datacenter is unknown or local, or if g is closed. The caller must hold g.mu.
func (g *Gateway) open(name string) *datacenter {
	if d := g.datacenters[name]; d != nil || g.datacenters == nil || name == g.config.Datacenter {
		return d
	}
	servers := g.config.Pool.Servers(name)
	if len(servers) == 0 {
		return nil
	}
	d := newDatacenter(name, &g.config, &g.tasks)
	d.setServers(servers)
	g.datacenters[name] = d
	return d
}

// Renew makes future requests use new connections. Call it after the TLS settings have changed.
func (g *Gateway) Renew() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, d := range g.datacenters {
		d.client.Renew()
	}
}

// Close ends all requests and closes the connections.
func (g *Gateway) Close() error {
	g.mu.Lock()
	for _, d := range g.datacenters {
		d.stop(context.Canceled)
	}
	g.datacenters = nil
	g.mu.Unlock()
	g.tasks.Wait()
	return nil
}

func (g *Gateway) do(ctx context.Context, r request, each func(rpc.Reply) error) error {
	g.mu.Lock()
	d := g.open(r.options.Datacenter)
	g.mu.Unlock()
	if d == nil {
		return errNoPath
	}
	if g.config.State.IsLocalToken(r.options.Token) {
		r.options.Token = "" // send the request as anonymous instead
	}
	g.config.Metrics.Count("rpc.cross-dc")
	if r.kind != method.Read {
		return d.do(ctx, r, each)
	}
	// The gateway enforces the timeout of a read, also for the client agents whose reads it relays.
	// Those agents cannot tell whether a response is arriving, because they receive nothing until the
	// gateway has all of the response.
	ctx, idle := rpc.NewIdleTimer(ctx, r.options.Wait+requestTimeout)
	r.progress = func() {
		idle.Restart()
		d.heardFrom()
	}
	return idle.Stop(d.do(ctx, r, each))
}

func (g *Gateway) known(context.Context) []string { return g.config.Pool.Datacenters() }

// Package agent assembles a Muster agent from its components. [New] opens files and binds
// sockets, and [Agent.Run] serves until it is stopped. DESIGN.md describes the packages and
// the request paths.
package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/archive"
	"github.com/muster-sd/muster/agent/bootstrap"
	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/datadir"
	"github.com/muster-sd/muster/agent/events"
	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/autoencrypt"
	"github.com/muster-sd/muster/agent/internal/remote"
	"github.com/muster-sd/muster/agent/internal/store"
	"github.com/muster-sd/muster/agent/internal/wan"
	"github.com/muster-sd/muster/agent/jobs"
	"github.com/muster-sd/muster/agent/leader"
	"github.com/muster-sd/muster/agent/listen"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/logging"
	"github.com/muster-sd/muster/agent/membership"
	"github.com/muster-sd/muster/agent/operator"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/self"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/systemd"
	"github.com/muster-sd/muster/agent/telemetry"
	"github.com/muster-sd/muster/agent/watch"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/api/xds"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/dnsserver"
)

// Options is what an agent is made of.
type Options struct {
	Config *config.Config
	Logger *slog.Logger
	// Level is the level of Logger, which a reload may set. It may be nil.
	Level *slog.LevelVar
	// Listeners are sockets that are already bound, for tests. Where one is
	// given, the configured addresses of its kind are not used.
	Listeners listen.Sockets
	// Reload reads the configuration anew, for those who ask over HTTP. It may be
	// nil.
	Reload func() (*config.Config, error)
	// Started is called once, soon after the agent has read all that was stored. It may be
	// nil.
	Started func()
	// Supervisor is told how the agent is. It may be nil.
	Supervisor *systemd.Manager
	// Network stands between the agent and others, for tests. Its zero value is the
	// real one.
	Network Network
}

// Network is what tests put between an agent, its disk and other agents.
type Network struct {
	// Gossip passes the packets and streams of gossip on; nil passes all.
	Gossip gossip.Filter
	// GossipAddr is where gossip listens instead of where the configuration says.
	GossipAddr netip.AddrPort
	// Dial opens connections to server ports; nil is plain TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Faults are those of the disk.
	Faults consensus.Faults
	// Now is the clock on the wall, which may jump; nil is the real one.
	Now func() time.Time
	// Reconnect is how often gossip looks for members that failed; zero is as
	// often as usual.
	Reconnect time.Duration
	// Needs are what commands ask of all servers; nil is what they really do.
	Needs state.Needs
	// Rights decide what may be read and changed; nil lets everybody do everything.
	Rights replica.Rights
}

// now is the clock that entries are stamped by.
func (n *Network) now() time.Time {
	if n.Now != nil {
		return n.Now()
	}
	return time.Now()
}

// Agent is one running agent.
type Agent struct {
	config *config.Config
	logger *slog.Logger
	undo   undo

	id        string       // the node's ID
	dir       *datadir.Dir // nil if nothing is kept
	self      atomic.Pointer[catalog.Node]
	network   Network
	pool      *gossip.Pool
	wan       *wan.Pool
	cluster   *membership.Cluster
	events    *events.Log
	members   *membership.Members
	versions  *membership.Versions
	inspector *membership.Inspector
	joiner    *membership.Joiner
	describer *self.Describer
	keepalive *membership.Keepalive
	forward   *forward.Store // the state as other servers have it
	store     *store.Store   // what front ends and local components read and write through
	remote    *remote.Router
	archives  *archive.Archiver
	status    *operator.Status
	access    *accessControl

	// The parts of a server; a client agent has none of them.
	machine    *state.Machine
	node       *consensus.Node
	replica    *replica.Store
	gateway    *remote.Gateway
	mux        *rpc.Mux
	rpcServer  *rpc.Server
	autopilot  leader.Autopilot
	sessions   leader.Sessions
	leadership *leadership
	servers    *operator.Server
	bootstrap  *bootstrap.Bootstrapper

	rpcClient *rpc.Client
	local     *local.Registry
	handler   *api.Handler
	watches   *watch.Set
	jobs      *jobs.Runner      // nil if others may run no commands here
	dns       *dnsserver.Server // nil if DNS is off
	xds       *xds.Server       // nil if xDS is off
	xdsPort   *clientPort
	etcd      *protocol
	zookeeper *protocol
	sockets   listen.Sockets
	certs     *certs.Store
	started   time.Time

	issuer     *autoencrypt.Issuer // nil without auto_encrypt.allow_tls
	certClient *autoencrypt.Client // nil without auto_encrypt.tls

	reload    *reloader
	telemetry *telemetry.Registry
	monitors  *logging.Monitors
	copied    forward.CopyCounts // what answers of servers came to that are kept true

	supervisor *systemd.Manager
	replayed   func() // told when a server has read its state, may be nil

	life *life
}

// New opens the agent's files and binds its sockets. Its addresses are known afterwards, but
// nothing is served before [Agent.Run]. If New fails, it releases everything that it acquired.
func New(o Options) (*Agent, error) {
	a := &Agent{
		config:   o.Config,
		logger:   o.Logger,
		sockets:  o.Listeners,
		network:  o.Network,
		life:     newLife(),
		started:  time.Now(),
		reload:   &reloader{started: o.Config, load: o.Reload, supervisor: o.Supervisor, level: o.Level},
		replayed: o.Started,

		supervisor: o.Supervisor,
	}
	if a.network.Dial == nil {
		a.network.Dial = dialFrom(o.Config.BindAddr)
	}
	a.reload.running.Store(o.Config)
	// Sockets that were handed in are closed even if New fails before it opens others.
	a.undo.push("sockets", a.sockets.Close)
	for _, step := range []func() error{
		a.openSupervision,
		a.openTelemetry,
		a.openIdentity,
		a.openSecurity,
		a.openSockets,
		a.openProtocols,
		a.openPool,
		a.claimDataDir,
		a.openAutoEncrypt,
		a.openWAN,
		a.openCalls,
		a.openRemote,
		a.openConsensus,
		a.openServer,
		a.openLeadership,
		a.openSecondary,
		a.openLocal,
		a.openStore,
		a.openHTTP,
		a.openDNS,
		a.openXDS,
		a.openZooKeeper,
		a.openEtcd,
		a.openReload,
	} {
		if err := step(); err != nil {
			return nil, errors.Join(err, a.undo.run(stopLimit))
		}
	}
	if o.Started != nil && !o.Config.Server {
		o.Started()
	}
	return a, nil
}

// openSupervision has the service manager wait while the agent starts.
func (a *Agent) openSupervision() error {
	go a.supervisor.ExtendStart(a.undo.context("supervision"))
	return nil
}

// openTelemetry lets what the agent logs be followed, and what it does be
// measured.
func (a *Agent) openTelemetry() error {
	a.monitors = logging.NewMonitors()
	a.logger = a.monitors.Attach(a.logger)
	return a.openMetrics()
}

// openSockets opens every socket that was not handed in.
func (a *Agent) openSockets() error {
	c := a.config
	wanted := listen.Config{
		HTTP: c.HTTPAddrs, HTTPS: c.HTTPSAddrs, HTTPConnsPerClient: c.HTTPMaxConnsPerClient, DNS: c.DNSAddrs, Logger: a.logger,
		TLS:       listen.TLS{Config: a.certs.HTTPS, Timeout: c.HTTPSHandshakeTimeout, Logger: a.part("http")},
		DNSTLS:    c.DNSTLSAddrs,
		SecureDNS: listen.TLS{Config: a.certs.DNS, Timeout: c.HTTPSHandshakeTimeout, Logger: a.part("dns")},
		Unix:      listen.Owner{Mode: c.UnixSocketMode, User: c.UnixSocketUser, Group: c.UnixSocketGroup},
	}
	if c.Server {
		wanted.Server = net.JoinHostPort(c.BindAddr.String(), strconv.Itoa(c.Ports.Server))
	}
	if err := a.sockets.Open(wanted); err != nil {
		return err
	}
	// Again, so that they are closed before the next agent gets the data directory.
	a.undo.push("sockets", a.sockets.Close)
	return nil
}

// openIdentity takes the data directory and settles who this node is.
func (a *Agent) openIdentity() error {
	c := a.config
	id := c.NodeID
	newID := func() (string, error) { return datadir.NewNodeID(c.HostNodeID, a.logger) }
	if c.DataDir != "" {
		dir, err := openDataDir(c)
		if place := c.Place("data_dir"); err != nil && place != "" {
			return fmt.Errorf("%s: data_dir = %q: %w", place, c.DataDir, err)
		} else if err != nil {
			return err
		}
		a.undo.push("data directory", dir.Close)
		if !c.Server && dir.HasServer() {
			a.logger.Warn(datadir.PhraseServersData, "data_dir", c.DataDir)
		}
		if c.Server && !c.Dev {
			if dir.LostServer() {
				a.logger.Warn(datadir.PhraseServersLost, "data_dir", c.DataDir)
			}
			if err := dir.CheckSeen(time.Now(), c.ServerRejoinAgeMax); err != nil {
				return err
			}
		}
		if id, err = dir.NodeID(c.NodeID, newID); err != nil {
			return err
		}
		a.dir = dir
	} else if id == "" {
		var err error
		if id, err = newID(); err != nil {
			return err
		}
	}
	a.id = id
	node := self.Node(c, id)
	a.self.Store(&node)
	return nil
}

// openSecurity settles who decides on what is read and changed, and reads the certificates
// that connections by TLS use.
func (a *Agent) openSecurity() error {
	var err error
	a.access, err = openAccess(a.config, a.dir, a.network.now, func() { a.local.TokensChanged() }, a.part("acl"))
	if err != nil {
		return err
	}
	a.certs, err = certs.Open(a.config.TLS, a.part("tls"))
	return err
}

// openConsensus opens the state of a server: in memory in dev mode, else from
// disk. The server port belongs to the mux from here on.
func (a *Agent) openConsensus() error {
	c := a.config
	if !c.Server {
		return a.dir.StoreNodeID(a.id)
	}
	a.mux = rpc.NewMux(rpc.MuxConfig{
		Listener: countedListener{a.sockets.Server, a.telemetry, "rpc.accept_conn"}, ID: a.id, Cluster: a.cluster.ID, ConnsPerClient: c.RPCMaxConnsPerClient,
		Members: a.pool.Size, IsServer: a.members.HasServerAt,
		HandshakeTimeout: c.RPCHandshakeTimeout, Security: a.portSecurity(), Logger: a.part("server.rpc"),
	})
	a.undo.push("server port", a.mux.Close)

	dir, outdate := "", func() error { return nil }
	if c.DataDir != "" && !c.Dev {
		dir, outdate = a.dir.Raft(), a.dir.Outdate
	}
	node, err := consensus.Open(consensus.Config{
		ID:         a.id,
		Name:       a.config.NodeName,
		Dir:        dir,
		FSM:        a.machine,
		CheckEntry: state.CheckEntry,
		Outdate:    outdate,
		Stored:     a.machine.Expect,
		Replayed:   a.replayed,
		Stream: stream{
			Listener: countedListener{a.mux.Raft(), a.telemetry, "rpc.raft_handoff"},
			dialer:   rpc.Dialer{ID: a.id, Cluster: a.cluster.ID, Resolve: a.members.Resolve, Net: a.network.Dial, TLS: a.certs.Outgoing},
		},
		Now:               a.network.now,
		FirstCommand:      a.afterRecovery,
		Multiplier:        c.RaftMultiplier,
		PreVoteDisabled:   c.RaftPreVoteDisabled,
		SnapshotThreshold: uint64(c.RaftSnapshotThreshold),
		SnapshotInterval:  c.RaftSnapshotInterval,
		TrailingLogs:      uint64(c.RaftTrailingLogs),
		Faults:            a.network.Faults,
		Logger:            a.part("server.raft"),
	})
	if err != nil {
		return err
	}
	a.undo.push("Raft node", node.Stop)
	a.node = node
	a.replica = replica.New(a.access.guard(replica.Config{
		ID: a.id, Datacenter: c.Datacenter, Machine: a.machine, Node: node, Leader: a.forward, Elsewhere: a.forward.Elsewhere, Admit: a.versions.Admit, Hold: c.RPCHoldTimeout, Now: a.network.now,
		Sessions: &a.sessions, Measure: a.telemetry.Command, Took: a.telemetry.Took, Exceeded: a.telemetry.Exceeded,
		Rights: a.network.Rights, Failover: a.gateway.Failover, Logger: a.part("server"),
		Quotas: state.Quotas{Etcd: c.Etcd.QuotaBytes, ZooKeeper: c.ZooKeeper.QuotaBytes},
	}))
	a.replica.SetLimits(c.RequestLimitsMode, c.RequestReadRate, c.RequestWriteRate)
	if err := ownsData(node.Peers(), a.id, a.dir); err != nil {
		return err
	}
	return a.dir.StoreNodeID(a.id)
}

// ownsData refuses the data of another server that was alone: this one could never
// lead with it. One of several may have been taken out, and is added again.
func ownsData(peers []consensus.Peer, id string, dir *datadir.Dir) error {
	if len(peers) != 1 || peers[0].ID == id {
		return nil
	}
	return fmt.Errorf("the data in %s belongs to the server with the node ID %s, and this node has the ID %s: configure that node_id, or use another data directory",
		dir.Path(), peers[0].ID, id)
}

// stream is what Raft reaches other servers by.
type stream struct {
	net.Listener
	dialer rpc.Dialer
}

// Dial connects to the server with an ID.
func (s stream) Dial(id string, timeout time.Duration) (net.Conn, error) {
	return s.dialer.Dial(rpc.ProtocolRaft, id, timeout)
}

// openLocal loads what is registered at this agent.
func (a *Agent) openLocal() error {
	c := a.config
	var checkTLS func() *tls.Config
	if c.AgentTLSForChecks {
		checkTLS = a.certs.Checks
	}
	registry, err := local.New(local.Config{
		Node:                *a.self.Load(),
		DataDir:             c.DataDir,
		CheckUpdateInterval: c.CheckUpdateInterval,
		CheckOutputMaxSize:  c.CheckOutputMaxSize,
		DiscardCheckOutput:  c.DiscardCheckOutput,
		EnableScriptChecks:  c.EnableScriptChecks,
		EnableLocalScripts:  c.EnableLocalScripts,
		CheckTLS:            checkTLS,
		CheckRan:            a.telemetry.CheckRan,
		CheckTurned:         a.telemetry.CheckTurned,
		Blocked:             a.telemetry.Blocked,
		Members:             a.pool.Size,
		Cluster:             a.cluster.Text,
		Tokens:              a.access.forLocal(),
		Logger:              a.part("anti_entropy"),
	})
	if err != nil {
		return err
	}
	a.local = registry
	a.describer = &self.Describer{
		Config: c, Pool: a.members, WAN: a.wan, Replica: a.replica, Autopilot: &a.autopilot, Sessions: &a.sessions, Local: registry, Copies: &a.copied, Certs: a.certs, Node: a.self.Load,
		Debug: func() bool { return a.reload.running.Load().EnableDebug },
	}
	return registry.Load(c.Services, c.Checks)
}

// part is the logger of one part of the agent.
func (a *Agent) part(name string) *slog.Logger { return a.logger.With(logging.ComponentKey, name) }

// Run serves until ctx ends, Leave is called, or a part fails, and then stops
// everything in order: first nothing new is taken and waiting readers are
// answered, then the duties and checks end, then Raft, then the files. It
// returns nil unless something failed. It is called once.
func (a *Agent) Run(ctx context.Context) error {
	defer a.life.stopped.come()
	// Raft takes the end of its port for a failure, so the port outlives it: the
	// undoing of New ends both.
	port := newGroup(context.WithoutCancel(ctx))
	back := newGroup(context.WithoutCancel(ctx))
	if a.config.Server {
		if a.dir != nil && !a.config.Dev {
			back.start("server metadata writer", untilStopped(func(ctx context.Context) error { return a.dir.RecordSeen(ctx, a.logger) }))
		}
		port.start("server port", a.mux.Run)
		back.start("RPC server", a.rpcServer.Run)
		back.start("WAN routing", a.gateway.Run)
		back.start("leader tasks", a.leadership.run)
		back.start("state repair", untilStopped(a.servers.RepairState))
		if a.access.rights != nil {
			back.start("ACL monitor", func(ctx context.Context) error { return a.access.rights.Run(ctx, a.machine.View) })
		}
		back.start("lag monitor", func(ctx context.Context) error { return a.replica.WatchLag(ctx, a.rpcClient.TimeoutFactor) })
		back.start("disk monitor", untilStopped(a.servers.WatchDisk))
		back.start("bootstrap", untilStopped(a.bootstrap.Run))
	}
	back.start("gossip", a.pool.Run)
	if a.wan.Err() == nil {
		back.start("WAN pool", a.wan.Run)
	}
	back.start("join", untilStopped(a.join))
	back.start("members", func(ctx context.Context) error {
		return a.members.Follow(ctx, a.local, a.rpcClient.Forget, a.autopilot.Meet)
	})
	back.start("snapshot restore monitor", func(ctx context.Context) error { return a.cluster.FollowReplaced(ctx, a.local) })
	back.start("events", a.events.Run)
	back.start("cluster", func(ctx context.Context) error { return a.cluster.Follow(ctx, a.local) })
	back.start("keepalive", a.keepalive.Run)
	back.start("certificates", a.certs.Run)
	a.runAutoEncrypt(back)
	back.start("metrics", func(ctx context.Context) error { return a.telemetry.Run(ctx, a.figures) })
	back.start("metrics export", untilStopped(a.telemetry.Push))
	back.start("supervision", untilStopped(func(ctx context.Context) error {
		return a.supervisor.Watch(ctx, a.life.settled.came, func(ctx context.Context) { answers(ctx, a.handler) })
	}))
	registry, stopRegistry := context.WithCancel(back.ctx)
	defer stopRegistry()
	back.start("local registry", untilStopped(func(context.Context) error { return a.local.Run(registry, ownCatalog{a.store, a.pool}) }))

	front := newGroup(ctx)
	for kind, listeners := range map[string][]net.Listener{"HTTP": a.sockets.HTTP, "HTTPS": a.sockets.HTTPS} {
		var handler drainer = a.handler
		if kind == "HTTPS" && a.dns != nil {
			handler = withDNS{a.handler, a.dns, func() bool { return a.reload.running.Load().DNS.OverHTTPS }}
		}
		for _, l := range listeners {
			front.start(kind+" server on "+l.Addr().String(), func(ctx context.Context) error {
				return serveHTTP(ctx, a.onceCertified(l), handler, a.config.HTTPMaxHeaderBytes, a.part("http"))
			})
		}
	}
	if a.dns != nil {
		front.start("DNS server", a.dns.Run)
	}
	if a.xds != nil {
		front.start("xDS server", func(ctx context.Context) error { return a.xds.Serve(ctx, a.xdsPort.listeners) })
	}
	for _, p := range a.protocols() {
		if p.serve != nil {
			front.start(p.name+" server", p.serve)
		}
	}
	front.start("watches", untilStopped(func(ctx context.Context) error {
		a.watches.Run(ctx, a.life.settled.came)
		return nil
	}))
	if a.jobs != nil {
		front.start("remote exec runner", untilStopped(func(ctx context.Context) error {
			a.jobs.Run(ctx, a.store)
			return nil
		}))
	}
	front.start("agent", func(ctx context.Context) error {
		leaves := false
		select {
		case <-ctx.Done():
		case <-a.life.leave.came:
			leaves = true
		case <-back.ctx.Done():
		case <-port.ctx.Done():
		}
		a.supervisor.Stopping()
		departure := membership.Departure{Members: a.members, Node: a.node, HandOver: a.servers.HandOver, Logger: a.logger}
		if !leaves {
			departure.Pause(context.WithoutCancel(ctx))
			return nil
		}
		// A sync would register the node again after the leader has removed it.
		a.local.FinishSync()
		stopRegistry()
		var leaving sync.WaitGroup
		leaving.Go(func() { a.wan.Leave(context.WithoutCancel(ctx)) })
		departure.Run(context.WithoutCancel(ctx))
		leaving.Wait()
		a.life.departed.come()
		return nil
	})
	a.logger.Info(PhraseRunning)

	err := front.wait(stopLimit)
	a.life.closing.come()
	back.cancel()
	err = errors.Join(err, back.wait(stopLimit), a.undo.run(stopLimit))
	port.cancel()
	err = errors.Join(err, port.wait(stopLimit))
	a.logger.Info(PhraseStopped)
	return err
}

// join has the agent join those that its configuration names.
func (a *Agent) join(ctx context.Context) error {
	c := a.config
	if len(c.RetryJoin) == 0 && !c.Dev && !c.Bootstrap {
		a.life.settled.come() // others come to it, if any do
	}
	searched := func(error) {}
	if a.bootstrap != nil {
		searched = a.bootstrap.Searched
	}
	return a.joiner.Run(ctx, searched, func() {
		if a.certClient != nil {
			a.certClient.Joined(ctx)
		}
		a.local.ServersUp()
		a.life.settled.come()
	})
}

// untilStopped is a part that may have nothing to do: only an error of it ends the
// others.
func untilStopped(run func(ctx context.Context) error) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		if err := run(ctx); err != nil {
			return err
		}
		<-ctx.Done()
		return nil
	}
}

// Reread reads the configuration again, as it is now, and takes over what may
// change. Those who ask at the same time are served one after the other, so that
// what was read last is what counts. See [Agent.Reload].
func (a *Agent) Reread() (config.Report, error) { return a.reload.reread() }

// Reload takes over what may change while the agent runs, all or nothing: from a
// configuration of which one part cannot be accepted, no part is. The report
// names what was taken over and what waits for a restart, and the log has a line
// for each.
func (a *Agent) Reload(c *config.Config) (config.Report, error) { return a.reload.reload(c) }

// Leave takes the agent out of service for good, in an orderly way, and returns
// when Run has. The only server of a cluster keeps its data, and is the same
// cluster when it comes back.
func (a *Agent) Leave(ctx context.Context) error {
	a.life.leave.come()
	select {
	case <-a.life.stopped.came:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ServerAddr is the address of the server port as others reach it.
func (a *Agent) ServerAddr() string {
	return net.JoinHostPort(a.config.AdvertiseAddr.String(), strconv.Itoa(a.sockets.ServerPort()))
}

// NodeID is the node's ID.
func (a *Agent) NodeID() string { return a.id }

// GossipAddr is where gossip is reached, as host and port.
func (a *Agent) GossipAddr() string { return a.pool.Addr().String() }

// Leads reports whether this agent is the server that leads.
func (a *Agent) Leads() bool { return a.node != nil && a.node.Leading() }

// State is the state's index and hash on this server, for comparing servers.
func (a *Agent) State() (index uint64, hash string) {
	v := a.machine.View()
	return v.Index, v.Hash().String()
}

package simulator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent"
	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/agenttest/memnet/gossipnet"
	"github.com/muster-sd/muster/agent/cluster/recovery"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/process/logging"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/listen"
	"github.com/muster-sd/muster/internal/sys/vfs/vfstest"
	"github.com/muster-sd/muster/internal/wallclock/clocktest"
)

const (
	serverPort    = 8300
	httpPort      = 8500
	dnsPort       = 8600
	etcdPort      = 2379
	zooKeeperPort = 2181

	// slowSyncTime replaces syncTime with [withSlowSyncs].
	slowSyncTime = 3 * time.Millisecond
	// syncTime is how long a healthy disk takes for a write.
	syncTime = time.Millisecond
)

var errDisk = errors.New("input/output error")

// server is a simulated machine. It runs one agent process at a time, and keeps its disk across
// restarts.
type server struct {
	h *history
	// name is that of the machine. node and id change when the server is replaced.
	name, node, id string
	addr           netip.Addr
	dir            string
	// clientConfig is the configuration of a machine that runs a client agent instead.
	clientConfig string
	// definitions is a further configuration file. dialCheck, if it is set, opens the connections of checks.
	definitions string
	dialCheck   func(ctx context.Context, network, address string) (net.Conn, error)
	boots       int

	// Only the goroutine that injects faults may use the following fields.
	disk       *vfstest.Disk
	multiplier int
	busy       bool // a restart is in progress
	old        bool // it advertises an older protocol version

	lost atomic.Bool // it has ended, and the faults do not bring it back
	// givenUp is set if the server may stop by itself: its cluster has been replaced, it is a copy, or it was told to leave.
	givenUp atomic.Bool

	process atomic.Pointer[process] // the current process, or the last one that ran
	skew    atomic.Int64            // the error of the server's wall clock

	// tamper changes entries before this server applies them.
	tamper atomic.Pointer[func([]*raft.Log)]

	// log is the log destination of the latest stall, or nil. It works again when that stall ends.
	log atomic.Pointer[logging.Queue]

	diskHangs, diskFails, applyHangs, syncFails period
}

// period is a fault that lasts until some time.
type period struct{ until atomic.Int64 }

func (p *period) start(d time.Duration) {
	p.until.Store(max(p.until.Load(), time.Now().Add(d).UnixNano()))
}
func (p *period) left() time.Duration { return time.Until(time.Unix(0, p.until.Load())) }

// process is one run of the agent.
type process struct {
	*server
	agent   *agent.Agent
	machine *state.Machine
	host    *memnet.Host
	// alive ends when the process crashes. Its goroutines then stop without any effect.
	alive context.Context
	die   context.CancelFunc
	stop  context.CancelFunc
	ended chan struct{}

	// crashIn counts down the disk operations until a crash; zero is never.
	crashIn atomic.Int64
	once    sync.Once
}

func (s *server) address(port uint16) string { return netip.AddrPortFrom(s.addr, port).String() }

// running returns the process, or nil if there is none.
func (s *server) running() *process {
	if p := s.process.Load(); p != nil && p.alive.Err() == nil {
		return p
	}
	return nil
}

func (s *server) configure() (*config.Config, error) {
	if s.clientConfig != "" {
		return config.Load(config.Sources{HCL: append(s.h.settings(false), s.h.retryJoin, s.definitions, s.clientConfig)})
	}
	return config.Load(config.Sources{HCL: append(s.h.settings(true), s.h.retryJoin, s.definitions, fmt.Sprintf(`
		server = true
		node_name = %q
		node_id = %q
		data_dir = %q
		bind_addr = %q
		client_addr = %[4]q
		bootstrap_expect = %d
		retry_interval = "300ms"
		rejoin_after_leave = true
		disable_coordinates = true
		session_ttl_min = "1s"
		ports { dns = -1 serf_wan = -1 etcd = %d zookeeper = %d }
		addresses { etcd = %[4]q zookeeper = %[4]q }
		performance { raft_multiplier = %[8]d }`,
		s.node, s.id, s.dir, s.addr, len(s.h.servers), etcdPort, zooKeeperPort, s.multiplier))})
}

// start runs a new process.
func (s *server) start() {
	cfg, err := s.configure()
	if err != nil {
		s.h.fail("%v", err)
		return
	}
	cfg.MemoryBytes = 1 << 40 // a history must not depend on the machine
	if cfg.Server && s.h.with[withFullMemory] {
		cfg.MemoryBytes = smallLimit // lower than a configuration file would accept
	}
	p := &process{server: s, host: s.h.network.Host(s.name, s.addr), ended: make(chan struct{})}
	p.alive, p.die = context.WithCancel(context.Background())
	s.disk.Before = p.beforeFileChange
	// DNS is served on the listener for DNS over TLS, although without TLS. That is the only kind
	// of DNS listener that needs no UDP socket beside it.
	sockets := listen.Sockets{HTTP: []net.Listener{p.listen(httpPort)}, DNSTLS: []net.Listener{p.listen(dnsPort)}}
	if cfg.Server {
		sockets.Server = p.listen(serverPort)
		sockets.Protocols = map[string]net.Listener{"etcd": p.listen(etcdPort), "zookeeper": p.listen(zooKeeperPort)}
	}
	s.h.trace.add("%s starts with multiplier %d", s.name, s.multiplier)
	protocol := 0
	if s.old {
		protocol = oldProtocol
	}
	dialCheck := p.host.Dial
	if s.dialCheck != nil {
		dialCheck = s.dialCheck
	}
	p.agent, err = agent.New(agent.Options{
		Config: cfg, Listeners: sockets, Inherited: new(listen.Inherited), Logger: slog.New(logHandler{p: p}), Level: new(slog.LevelVar),
		Reload: func() (*config.Config, error) { return cfg, nil }, Started: func() {}, StalledLogs: func() []string { return nil },
		Hooks: agent.Hooks{
			Gossip: gossipnet.On(p.host), Dial: p.host.DialTCP, CheckNetwork: dialFunc(dialCheck), Host: bootedHost{p.host, s.boots}, Probes: p.host, Reconnect: time.Second,
			Protocol: protocol, LiveHeap: func() int64 { return 0 }, Machine: func(m *state.Machine) { p.machine = m },
			Clock:        clocktest.Of(func() time.Time { return time.Now().Add(time.Duration(s.skew.Load())) }),
			Faults:       consensus.Faults{Log: p.beforeWrite, Stable: p.beforeWrite, Space: p.awaitDisk, Disk: s.disk, Apply: p.beforeApply, Voted: p.voted},
			RegistryDisk: registryDisk{p: p},
		},
	})
	if err != nil {
		if p.crash(); !s.mayStopFor(err) {
			s.h.fail("%s cannot start: %v", s.name, err)
		}
		return
	}
	var ctx context.Context
	ctx, p.stop = context.WithCancel(p.alive)
	s.process.Store(p)
	go func() {
		defer close(p.ended)
		if err := p.agent.Run(ctx); err != nil && ctx.Err() == nil && !s.mayStopFor(err) {
			s.h.fail("%s has failed: %v", s.name, err)
		}
		p.crash()
	}()
}

// bootedHost is a host after a number of reboots.
type bootedHost struct {
	*memnet.Host
	boots int
}

func (h bootedHost) BootID() string { return fmt.Sprint("boot-", h.boots) }

// dialFunc is a network for health checks.
type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

func (f dialFunc) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return f(ctx, network, address)
}

// reload applies the current configuration.
func (s *server) reload() {
	cfg, err := s.configure()
	if err == nil {
		_, err = s.process.Load().agent.Reload(cfg)
	}
	if s.h.trace.add("%s reloads", s.name); err != nil {
		s.h.fail("%s cannot reload: %v", s.name, err)
	}
}

// mayStopFor reports whether the server may exit with err. That requires an expected kind of error,
// and that the history has marked the server as given up.
func (s *server) mayStopFor(err error) bool {
	s.h.trace.add("%s stops: %v", s.name, err)
	_, replaced := errors.AsType[*recovery.ReplacedError](err)
	_, copied := errors.AsType[*recovery.CopyError](err)
	return s.givenUp.Load() && (replaced || copied || strings.Contains(err.Error(), "stops without leaving"))
}

func (p *process) listen(port uint16) net.Listener {
	l, err := p.host.Listen(port)
	if err != nil {
		panic(err) // the previous process is dead, so its ports are free
	}
	return l
}

// crash ends all effects of the process at once.
func (p *process) crash() {
	p.once.Do(func() {
		p.h.trace.add("%s is down", p.name)
		p.host.Kill(p.h.crashSilence)
		p.die()
	})
}

// beforeFileChange can crash the process between any two operations on the log's files. It must
// not sleep: callers hold mutexes, and virtual time stands still while a goroutine waits for one.
func (p *process) beforeFileChange(operation string) error {
	if p.crashIn.Load() > 0 && p.crashIn.Add(-1) == 0 {
		p.h.trace.add("%s crashes before a %s", p.name, operation)
		p.crash()
	}
	if p.alive.Err() != nil || operation == "sync" && p.agent != nil && p.syncFails.left() > 0 {
		return errDisk
	}
	return nil
}

// beforeWrite delays or fails a write to the log, the term or the vote.
func (p *process) beforeWrite() error {
	if p.h.formed.Load() { // do not sleep during the bootstrap, which holds a mutex
		delay := syncTime
		if p.h.with[withSlowSyncs] { // the leader then sends entries before it has stored them
			delay = slowSyncTime
		}
		sleep(p.alive, max(delay, p.diskHangs.left()))
	}
	if p.diskFails.left() > 0 {
		return errDisk
	}
	return p.beforeFileChange("store")
}

func (p *process) beforeApply(entries []*raft.Log) {
	// Record the entries even if this process has crashed. It can still save a snapshot that
	// includes the committed entries in its queue.
	p.h.reference.applied(p.name, entries)
	if tamper := p.tamper.Load(); tamper != nil {
		(*tamper)(entries)
	}
	if wait := p.applyHangs.left(); wait > 0 {
		sleep(p.alive, wait)
	}
}

func (p *process) voted(term uint64, candidate string) {
	if p.alive.Err() == nil {
		p.h.reference.voted(p.name, term, candidate)
	}
}

// wipe replaces the disk of a stopped server with an empty one.
func (s *server) wipe() {
	s.disk = new(vfstest.Disk)
	s.h.reference.forgetVotes(s.name)
	if err := os.RemoveAll(s.dir); err != nil {
		s.h.fail("%v", err)
	}
}

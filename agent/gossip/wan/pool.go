// Package wan federates datacenters. It runs the gossip pool of their servers, decides which
// cluster holds each datacenter name, and extends keyring operations to all of them.
package wan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/internal/autojoin"
)

// Config holds the dependencies of a [Pool].
type Config struct {
	Agent *config.Config
	// LAN is the agent's own pool. It supplies the tags, the keyring and the local servers.
	LAN    *gossip.Pool
	Clouds autojoin.Clouds
	Logger *slog.Logger
	// Filter and Reconnect let tests inject network faults and override reconnectInterval.
	Filter    gossip.Filter
	Reconnect time.Duration
}

// Pool is an agent's view of the servers of all datacenters. It has no members on a client agent,
// or if WAN gossip is disabled.
type Pool struct {
	config    *config.Config
	lan       *gossip.Pool
	clouds    autojoin.Clouds
	logger    *slog.Logger
	reconnect time.Duration

	gossip *gossip.Pool // nil if err is set
	err    error

	claims chan claim // received from other servers
	// kept is the content of the file at keptPath. After Open, only the goroutine that calls
	// resolveConflicts uses it.
	kept map[string]string

	mu      sync.Mutex
	stale   <-chan struct{} // has a value if the members changed since current was built
	current *view
}

// Open binds a server's WAN gossip port, and advertises the port in the LAN pool. If the bind
// fails, Open returns an error only if the configuration explicitly requires the WAN pool.
// Otherwise it logs a warning, because earlier releases did not bind the port, and an upgraded
// server must still start.
//
// The members from before a restart are listed as failed until they respond. Their datacenters
// would otherwise be unknown for a while, and a rotation of the gossip key would skip them.
func Open(cfg Config) (*Pool, error) {
	c := cfg.Agent
	p := &Pool{config: c, lan: cfg.LAN, clouds: cfg.Clouds, logger: cfg.Logger, reconnect: cmp.Or(cfg.Reconnect, reconnectInterval), current: &view{}}
	switch {
	case !c.Server:
		p.err = errors.New("Must be a server to join WAN cluster")
		return p, nil
	case c.Ports.SerfWAN <= 0:
		p.err = fmt.Errorf("WAN federation disabled: ports.serf_wan is %d", c.Ports.SerfWAN)
		return p, nil
	}
	p.claims = make(chan claim, maxClaims)
	tags := maps.Clone(p.lan.Self().Tags)
	pool, err := p.lan.OpenWAN(p.gossipConfig(cfg.Filter), p.admit)
	switch {
	case err != nil && c.WAN.Required:
		return nil, fmt.Errorf("cannot start WAN gossip (set ports.serf_wan to another port, or to -1 to disable federation): %w", err)
	case err != nil:
		p.logger.Warn("WAN federation is disabled on this server; set ports.serf_wan to a free port, or to -1", "error", err)
		p.err = fmt.Errorf("WAN federation disabled: %w", err)
		return p, nil
	}
	// The pool is already open, so another server's join can call p.admit, which reads these fields.
	p.mu.Lock()
	p.gossip = pool
	p.stale, _ = pool.Subscribe()
	p.current = newView(pool.Members(), pool.Self(), p.loadKept())
	p.mu.Unlock()
	tags[PortTag] = strconv.Itoa(c.Ports.SerfWAN)
	if c.AdvertiseAddrWAN != c.AdvertiseAddr {
		tags[addressTag] = c.AdvertiseAddrWAN.String()
	}
	if err := p.lan.SetTags(tags); err != nil {
		return nil, errors.Join(err, pool.Close())
	}
	return p, nil
}

func (p *Pool) gossipConfig(filter gossip.Filter) gossip.Config {
	c := p.config
	port, timing := uint16(c.Ports.SerfWAN), c.WAN.Gossip
	cfg := gossip.Config{
		Self:           wireMember(p.lan.Self(), netip.AddrPortFrom(c.AdvertiseAddrWAN, port)),
		Bind:           netip.AddrPortFrom(c.WAN.BindAddr, port),
		Datacenter:     c.Datacenter,
		VerifyIncoming: c.EncryptVerifyIncoming, VerifyOutgoing: c.EncryptVerifyOutgoing,
		Allowed: c.WAN.Allowed,
		Timing: gossip.Timing{
			GossipInterval: timing.GossipInterval, GossipNodes: timing.GossipNodes,
			ProbeInterval: timing.ProbeInterval, ProbeTimeout: timing.ProbeTimeout,
			SuspicionMult: timing.SuspicionMult, RetransmitMult: timing.RetransmitMult,
			ReconnectInterval: p.reconnect, LeaveTimeout: leaveTimeout,
		},
		ReconnectTimeout: c.WAN.ReconnectTimeout,
		RejoinAfterLeave: c.RejoinAfterLeave,
		Filter:           filter,
		Event:            p.receive,
		Logger:           p.logger,
	}
	if c.DataDir != "" {
		cfg.SnapshotPath = filepath.Join(c.DataDir, "serf", "remote.snapshot")
	}
	return cfg
}

// Err returns the reason why this agent is not a member of a WAN pool, or nil if it is.
func (p *Pool) Err() error { return p.err }

// Run maintains the pool until ctx is canceled. It fails if retry_max_wan is exceeded. It must not
// be called if [Pool.Err] returns an error.
func (p *Pool) Run(ctx context.Context) error {
	var group sync.WaitGroup
	defer group.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.announceCluster()
	group.Go(func() { _ = p.gossip.Run(ctx) })
	group.Go(func() { p.onChange(ctx, p.lan, p.announceCluster) })
	group.Go(func() { p.followLAN(ctx) })
	group.Go(func() {
		p.onChange(ctx, p.gossip, func() { p.resolveConflicts(ctx) })
		p.saveKept(p.view())
	})
	group.Go(func() { p.followClaims(ctx) })
	group.Go(func() { p.stayJoined(ctx) })
	if err := p.retryJoin(ctx); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// onChange calls f now, after each change in pool, and periodically, until ctx ends.
func (p *Pool) onChange(ctx context.Context, pool *gossip.Pool, f func()) {
	changed, cancel := pool.Subscribe()
	defer cancel()
	tick := time.NewTicker(p.reconnect)
	defer tick.Stop()
	for ctx.Err() == nil {
		f()
		select {
		case <-ctx.Done():
		case <-changed:
		case <-tick.C:
		}
	}
}

// announceCluster copies the tags that describe this server's cluster from the LAN pool.
func (p *Pool) announceCluster() {
	lan, self := p.lan.Self(), p.gossip.Self()
	tags := maps.Clone(self.Tags)
	for _, key := range []string{gossip.ClusterTag, gossip.PredecessorTag} {
		if lan.Tags[key] != "" {
			tags[key] = lan.Tags[key]
		}
	}
	if maps.Equal(tags, self.Tags) {
		return
	}
	if err := p.gossip.SetTags(tags); err != nil {
		p.logger.Warn("cannot announce this server's cluster ID", "error", err)
	}
}

// Subscribe returns a channel that receives a value after members changed.
func (p *Pool) Subscribe() (changed <-chan struct{}, cancel func()) {
	if p.gossip == nil {
		return nil, func() {}
	}
	return p.gossip.Subscribe()
}

// Metrics returns the metrics of the WAN gossip pool. It must not be called if [Pool.Err] returns
// an error.
func (p *Pool) Metrics() gossip.Metrics { return p.gossip.Metrics() }

// Leave announces that this server leaves permanently.
func (p *Pool) Leave(ctx context.Context) {
	if p.gossip == nil {
		return
	}
	if err := p.gossip.Leave(ctx); err != nil {
		p.logger.Warn("cannot announce that this server is leaving", "error", err)
	}
}

// ForceLeave marks the member NODE.DATACENTER as left, and returns its entry from before the
// change. If the member is still considered alive, the leave takes effect once the member fails,
// unless the member refutes it.
func (p *Pool) ForceLeave(ctx context.Context, name string, prune bool) (gossip.Member, error) {
	for _, s := range p.view().members {
		if s.Name == name {
			return s.Member, p.remove(ctx, s.wire, prune)
		}
	}
	return gossip.Member{}, gossip.ErrNoSuchMember
}

func (p *Pool) remove(ctx context.Context, wire gossip.Member, prune bool) error {
	p.gossip.Probe(wire.ID)
	return p.gossip.ForceLeave(ctx, wire.Name, prune)
}

// Close releases the port without notifying other members.
func (p *Pool) Close() error {
	if p.gossip == nil {
		return nil
	}
	return p.gossip.Close()
}

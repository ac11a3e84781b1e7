package doctor

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/auth/access"
	"github.com/muster-sd/muster/agent/auth/tokens"
	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/cluster/membership"
	"github.com/muster-sd/muster/agent/cluster/snapshots"
	"github.com/muster-sd/muster/agent/cluster/witness"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/gossip/portkey"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/local/containers"
	"github.com/muster-sd/muster/agent/local/sharednode"
	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/agent/routing/clientcache"
	"github.com/muster-sd/muster/agent/transport/listen"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/audit"
	"github.com/muster-sd/muster/internal/autojoin"
	"github.com/muster-sd/muster/internal/incident"
)

// HTTPServer is the agent's HTTP API.
type HTTPServer interface {
	// RefusedRegistrations returns the registrations that the API has rejected.
	RefusedRegistrations() []apitype.RefusedRegistration
}

// XDSServer is the agent's xDS server.
type XDSServer interface {
	// Rejections returns the updates that xDS clients have rejected.
	Rejections() []apitype.XDSRejection
}

// Prober describes an agent, and tests its own host and its links to other members.
type Prober struct {
	// Started is the configuration with which the agent started. Load reads the configuration files
	// again.
	Started *config.Config
	Running *config.Running
	Load    func() (*config.Config, error)

	Members   *membership.Members
	Inspector *membership.Inspector
	KeyGate   *portkey.Gate
	Client    *rpc.Client
	Certs     *certs.Store
	Local     *local.Registry
	Archives  *snapshots.Manager
	Sockets   *listen.Sockets
	HTTP      HTTPServer
	Incidents *Incidents

	// Server, Shared and Responder are nil on a client agent, and Cache is nil on a server.
	Server    *rpc.Server
	Shared    *sharednode.Member
	Responder *witness.Responder
	Cache     *clientcache.Cache
	// The next fields are nil if the configuration disables them: Dir without a data directory,
	// Tokens and Access without ACLs, DNS and Explainer without DNS, XDS without an xDS port,
	// Containers without docker_services, and Audit without audit_file.
	Dir        *datadir.Dir
	Tokens     *tokens.Tokens
	Access     *access.Access
	DNS        DNSServer
	Explainer  Explainer
	XDS        XDSServer
	Containers *containers.Source
	Audit      *audit.Log

	// StalledLogs returns the names of the log destinations that do not keep up.
	StalledLogs func() []string

	// HadAddress is set if the advertised address belonged to this host when the agent started; see
	// [IsLocal].
	HadAddress bool
	// OnHost enables the probes of the operating system. It is false if the agent runs on a
	// simulated network.
	OnHost bool
	// Restarts holds the times at which the agent has recently started after a crash.
	Restarts []time.Time

	reading    atomic.Bool // set while probeHost reads files
	inspecting atomic.Bool // set while probeSystem's goroutine runs

	// backupFaults is the value of the gauge muster.backup.failing. backupProbed is the Unix time
	// at which the latest probe of the backup job began, and probingBackup is set while that probe
	// runs.
	backupFaults  atomic.Int32
	backupProbed  atomic.Int64
	probingBackup atomic.Bool
}

// describe returns the part of the agent's report that needs no probes.
func (p *Prober) describe() Report {
	// Report the listeners from the initial configuration, because a reload does not change them,
	// but take the TLS settings from the latest reload.
	c := *p.Started
	c.TLS = p.Running.Load().TLS
	provesKey, oldMembers := p.KeyGate.Primary() != nil, []string(nil)
	if provesKey && c.Server {
		unproven := p.KeyGate.UnprovenMembers()
		oldMembers = slices.Concat(unproven.Servers, unproven.Clients, unproven.Remote)
		oldMembers = oldMembers[:min(len(oldMembers), maxOldMembers)]
	}
	r := Report{
		Node: c.NodeName, ACLs: c.ACL.Enabled, Expiring: p.Certs.Expiring(), Rejected: p.Local.Rejections(),
		Exposed: c.ExposuresGiven(provesKey && len(oldMembers) == 0), OldMembers: oldMembers,
		Saves: p.Archives.Saves(), Cache: reportCache(p.Cache.Status()), DockerServices: c.DockerServices,
	}
	registered, heaviest := p.Local.MemoryUsage()
	r.RegisteredBytes, r.RegisteredLimit, r.HeaviestService = registered.Bytes, registered.Capacity, heaviest
	if at := p.Members.Addr(); !at.Addr().IsLoopback() && !(p.Members.Encrypted() && c.EncryptVerifyIncoming) {
		r.Exposed = append(r.Exposed, config.Exposure{
			Kind:    gossipExposure,
			Problem: fmt.Sprintf("any client that can reach %s can join the gossip pool", at),
			Fix:     "enable gossip encryption in three rolling restarts, as docs/operations/encryption.md#gossip-encryption describes",
		})
	}
	if c.Server {
		r.Shared, r.RefusedBy = p.Shared.Problems(), reportRefusers(p.Responder.Refusers())
		// Only the server with the lowest memory limit reports the data size, because that server's
		// limit restricts the whole cluster.
		if own, lowest := p.Inspector.MemoryLimits(); own.Bytes == lowest.Bytes {
			v := p.Inspector.Machine.View()
			r.DataBytes, r.DataLimit, r.Stores = v.Bytes(), p.Inspector.Replica.Ceiling(), v.LargestStores()
		}
	}
	if lost, cause := p.Audit.Lost(); cause != nil {
		r.AuditFault = fmt.Sprintf("%d so far, because %v", lost, cause)
	}
	return r
}

// Probe runs all of the agent's probes concurrently, and adds their results to r. The probes time
// out after linkTimeout.
func (p *Prober) Probe(ctx context.Context, r *Report) {
	ctx, cancel := context.WithTimeout(ctx, linkTimeout)
	defer cancel()
	members, files := p.Members.Members(), probeOpenFiles(p.Started.Server)
	outOfFiles := len(files) > 0 && files[0].Kind == kindFilesOut.code
	var own, system, port, listeners, cpu, recursors, secrets []Fault
	var probes sync.WaitGroup
	var before cpuTimes
	var filesUnfinished, systemUnfinished bool
	if p.OnHost {
		before = thisHost.cpuTimes()
		probes.Go(func() { listeners = probeListeners(ctx, p.Sockets.ClientPorts()) })
	}
	logged, refusals, joinError := p.Incidents.recent()
	if p.probesNetwork() {
		probes.Go(func() { p.explainQueries(ctx, logged) })
		probes.Go(func() { r.Links = p.probeLinks(ctx, members) })
		probes.Go(func() { recursors = p.probeRecursors(ctx) })
	}
	probes.Go(func() { own, filesUnfinished = p.probeHost(ctx) })
	probes.Go(func() { system, systemUnfinished = p.probeSystem(ctx) })
	probes.Go(func() { port = p.probeDNSPort(ctx) })
	probes.Go(func() { secrets = p.probeTokens(ctx, &r.Tokens) })
	probes.Wait()
	r.Unfinished = filesUnfinished || systemUnfinished
	if outOfFiles {
		// Discard these results, because the probes fail merely for lack of file descriptors.
		r.Links, own, system, port, listeners, recursors = nil, nil, nil, nil, nil, nil
	} else if p.OnHost {
		cpu = thisHost.cpuTimes().faultsSince(before)
	}

	r.Faults = slices.Concat(files, cpu, crashFaults(p.Restarts), own, system, port, listeners, recursors, logged, p.probeConnections(), secrets,
		p.probeAddresses(), p.probeHostNames(), p.probeLogs(), p.probeDiskWait(own), riskySettings(p.Running.Load()))
	if p.Containers != nil {
		r.Faults = append(r.Faults, containerFaults(p.Containers.Problems())...)
		r.Faults = append(r.Faults, reachFaults(p.Local.Services(), p.Members.Addr().Addr(), members)...)
	}
	if p.XDS != nil {
		for _, rejected := range p.XDS.Rejections() {
			r.Faults = append(r.Faults, xdsFault(rejected))
		}
	}
	r.Elections = p.Incidents.elections()
	r.JoinError, r.JoinFault = p.joinError(members, joinError)
	// If this agent cannot join, the members that it has rejected are the cluster itself. Omit
	// those rejections.
	if r.JoinError == "" {
		r.Refusals = refusals
	}
	r.OtherClusters = onePerCluster(p.Members.OtherClusters())
	r.Moved = p.Members.Cluster.MovedWithin(newClusterWindow)
	r.Refusals = append(refusalsOf(p.Members.ForeignServers()), r.Refusals...)
	r.Settings = settingsOf(p.Started, p.Running.Load(), p.Members.KeyDigests())
	r.Translated, r.Sources = !IsLocal(p.Members.Addr().Addr()), p.sources(members)
	if r.Translated && p.HadAddress {
		r.Faults = append(faultf(kindAddressGone, "%s", p.Members.Addr().Addr()), r.Faults...)
	}
}

// probesNetwork decides whether this agent opens new connections to test the network. In a large
// pool, a client agent decides at random, so that about maxProbers agents do. Servers, and client
// agents that can reach no server, always probe.
func (p *Prober) probesNetwork() bool {
	return p.Started.Server || rand.N(max(p.Members.Live(), 1)) < maxProbers ||
		!slices.ContainsFunc(p.Members.Servers(), func(m gossip.Member) bool { return m.Status == gossip.Alive && p.Client.Reachable(m.ID) })
}

// probeLinks probes up to maxLinks other members, and returns the broken links. It probes the
// servers first, and then the client agents that follow this agent in alphabetical order.
func (p *Prober) probeLinks(ctx context.Context, members []gossip.Member) []Link {
	slices.SortFunc(members, func(a, b gossip.Member) int { return strings.Compare(a.Name, b.Name) })
	self := max(slices.IndexFunc(members, func(m gossip.Member) bool { return m.ID == p.Members.ID }), 0)
	var servers, failed, clients []gossip.Member
	for _, m := range slices.Concat(members[self:], members[:self]) {
		switch {
		case m.ID == p.Members.ID:
		case m.Status == gossip.Alive && m.IsServer():
			servers = append(servers, m)
		case m.Status == gossip.Alive:
			clients = append(clients, m)
		case m.Status == gossip.Failed && m.IsServer():
			failed = append(failed, m)
		}
	}
	targets := first(slices.Concat(servers, failed, clients), maxLinks)
	links := make([]Link, len(targets))
	var probes sync.WaitGroup
	for i, m := range targets {
		links[i].To = m.Name
		probes.Go(func() { links[i].Gossip = p.Members.TestPath(ctx, &m) })
		if m.IsServer() {
			probes.Go(func() {
				if err := p.Client.TestDial(ctx, m.ID); err != nil {
					links[i].RPC, links[i].Dial = shorten(err.Error()), dialFaultOf(err)
				}
			})
		}
	}
	probes.Wait()
	return slices.DeleteFunc(links, func(l Link) bool { return l.Gossip == gossip.PathWorks && l.RPC == "" })
}

// joinError returns why this agent has not joined a cluster, as a message and its kind. Both are
// empty if the agent has joined. logged is the latest join error in the agent's log.
func (p *Prober) joinError(members []gossip.Member, logged occurrence) (string, incident.Kind) {
	switch err := p.Members.Refused(); {
	case gossip.IsRefusal(err):
		return shorten(err.Error()), joinFaultOf(err)
	case len(p.Members.Peers()) == 1, slices.ContainsFunc(members, func(m gossip.Member) bool { return m.IsServer() && m.ID != p.Members.ID }):
		return "", ""
	case logged.text == "" && len(p.Started.RetryJoin) == 0:
		return noJoinListError, ""
	}
	return logged.text, logged.cause
}

// probeJoinList tests the retry_join addresses that the agent would use after a restart, and
// reports those that fail. It skips the test if the list uses cloud auto-join, so that it never
// calls a cloud provider.
func (p *Prober) probeJoinList(ctx context.Context, entries []string) []Fault {
	if len(entries) > maxLinks || slices.ContainsFunc(entries, autojoin.IsEntry) || !p.probesNetwork() {
		return nil
	}
	stale := slices.Clone(entries)
	var probes sync.WaitGroup
	for i, entry := range entries {
		probes.Go(func() {
			if p.Members.TestJoin(ctx, entry) == nil {
				stale[i] = ""
			}
		})
	}
	probes.Wait()
	switch stale = slices.DeleteFunc(stale, func(entry string) bool { return entry == "" }); len(stale) {
	case 0:
		return nil
	case len(entries):
		return faultf(kindJoinStale, "%s", nameList(stale))
	}
	return faultf(kindJoinPartly, "%s", nameList(stale))
}

func (p *Prober) probeConnections() []Fault {
	if r := p.Sockets.LastHTTPRefusal(); time.Since(r.At) < incidentWindow {
		return faultf(kindConnections, "%v ago, HTTP client %s: %v", time.Since(r.At).Round(time.Second), r.Client, r.Err)
	}
	return nil
}

// probeAddresses returns a fault for each instance that is registered with a loopback or wildcard
// address, which other hosts cannot use. It does nothing if the cluster runs on a single host.
func (p *Prober) probeAddresses() (faults []Fault) {
	if p.Members.Addr().Addr().IsLoopback() || p.Members.Live() < 2 {
		return nil
	}
	for _, s := range p.Local.Services() {
		if addr, _ := netip.ParseAddr(s.Address); addr.IsLoopback() || addr.IsUnspecified() || s.Address == "localhost" {
			faults = append(faults, Fault{Kind: kindLoopback.code, Service: s.Name, Detail: fmt.Sprintf("%s at %s", s.ID, s.Address)})
		}
	}
	return faults
}

// probeHostNames returns a fault if an instance's address is an external host name, and this agent
// has no recursors to resolve it. The fault is only a note, because a resolver in front of the
// agent can still resolve the name.
func (p *Prober) probeHostNames() []Fault {
	if len(p.Started.DNSAddrs) == 0 || len(p.Running.Load().DNS.Recursors) > 0 {
		return nil
	}
	for _, s := range p.Local.Services() {
		inDomain := strings.HasSuffix(strings.Trim(s.Address, "."), "."+strings.Trim(p.Started.Domain, "."))
		if ip, fault := catalog.ParseAddress(s.Address); !ip.IsValid() && fault == "" && !inDomain {
			return []Fault{{Kind: kindHostName.code, Service: s.Name, Detail: fmt.Sprintf("%s at %s", s.ID, s.Address)}}
		}
	}
	return nil
}

// sources returns, by member name, the source addresses of connections to this server that differ
// from the member's advertised address. It returns nil on a client agent.
func (p *Prober) sources(members []gossip.Member) map[string]netip.Addr {
	if p.Server == nil {
		return nil
	}
	all, odd := p.Server.Sources(), map[string]netip.Addr{}
	for _, m := range members {
		if from := all[m.ID]; from.IsValid() && from != m.Addr && !from.IsLoopback() && len(odd) < maxSuspects {
			odd[m.Name] = from
		}
	}
	return odd
}

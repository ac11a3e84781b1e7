// Package explain reports why service discovery returns or excludes an instance, how it was
// registered and when it will be deregistered. It combines the catalog and its history with the
// agent's local state, gossip membership and DNS behavior.
package explain

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/auth/access"
	"github.com/muster-sd/muster/agent/auth/tokens"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/local/containers"
	"github.com/muster-sd/muster/agent/local/sharednode"
	"github.com/muster-sd/muster/agent/routing/clientcache"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/dnsserver"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Settings provides the settings that a reload can change.
type Settings interface {
	// OnlyPassing returns the current value of dns_config.only_passing.
	OnlyPassing() bool
}

// Pool provides gossip membership.
type Pool interface {
	Members() []gossip.Member
	// ForgetAfter returns how long a failed member is retained.
	ForgetAfter(m *gossip.Member) time.Duration
	// Refused returns the reason why the pool rejects this agent, or nil.
	Refused() error
}

// Explainer implements [apitype.Why]. It explains why discovery returns or omits each instance of a
// service.
type Explainer struct {
	Store apitype.Reader
	Local *local.Registry
	// Shared is nil on a client agent.
	Shared *sharednode.Member
	// Cache is a client agent's discovery cache. It is nil on a server.
	Cache *clientcache.Cache
	// Access and Tokens are nil if ACLs are disabled. Tokens holds the agent's own tokens.
	Access *access.Access
	Tokens *tokens.Tokens
	Pool   Pool
	// Datacenter and Node are the names of this agent's datacenter and node.
	Datacenter, Node string
	// Zone is this agent's locality.zone, or empty.
	Zone string
	// Host is the agent's advertised address; see [health.Caller.Host].
	Host netip.Addr
	// ServesXDS is set if the agent has an xDS port.
	ServesXDS bool
	Settings  Settings
	// DNS is nil if the agent serves no DNS.
	DNS *dnsserver.Server
}

var _ apitype.Why = (*Explainer)(nil)

// WhyService explains, for each instance of a service, whether and why discovery returns it. The
// result also lists recently deregistered instances.
func (e *Explainer) WhyService(ctx context.Context, o mvcc.ReadOptions, service string) (*apitype.ServiceReasons, mvcc.Meta, error) {
	found, meta, err := apitype.Read[*state.Reasons](ctx, e.Store, o, &state.Why{Service: service})
	if err != nil {
		return nil, meta, err
	}
	x := e.explanation(found)
	out := &apitype.ServiceReasons{
		Service: found.Service, Datacenter: e.Datacenter, Agent: e.Node, OnlyPassing: x.onlyPassing,
		Instances: []*apitype.InstanceReasons{}, Removed: []*apitype.RemovedReasons{}, RemovedCut: found.GoneTruncated, History: x.history,
		Stale: lagText(meta),
	}
	x.remote = mvcc.IsRemote(o.Datacenter, e.Datacenter)
	if x.remote {
		out.Datacenter, x.members = o.Datacenter, nil
	}
	x.distribute(found.Instances)
	inCatalog := map[instance]bool{}
	for i := range found.Instances {
		r := x.instance(ctx, &found.Instances[i])
		inCatalog[instanceOn(r.Node, r.ServiceID)] = true
		if r.DNS.Configured.Answered {
			out.Answering++
		}
		if r.Passing.Answered {
			out.Passing++
		}
		out.Instances = append(out.Instances, r)
	}
	if !x.remote {
		out.Zone, out.LocalOnly = x.distribution.ZoneText(x.Zone), e.localOnly(service, inCatalog)
	}
	out.Bridges = e.bridgeReasons(ctx, o, service, len(found.Instances) == 0)
	for i := range found.Gone {
		out.Removed = append(out.Removed, x.removed(&found.Gone[i]))
	}
	return out, meta, nil
}

// WhyInstance explains the instance with the given ID, which must be on this agent's node or on
// this server's shared node.
func (e *Explainer) WhyInstance(ctx context.Context, o mvcc.ReadOptions, id string) (*apitype.AgentReasons, mvcc.Meta, error) {
	out := &apitype.AgentReasons{Agent: e.Node, OnlyPassing: e.Settings.OnlyPassing(), ServiceID: id}
	here, known := e.Local.InstanceState(id)
	node := e.Node
	if s := e.Shared.SharedInstance(id); s != nil {
		node, out.Service, known = s.Node, s.Name, false
	} else if known {
		out.Service, out.Local = here.Service.Name, localReasons(&here)
	} else {
		s, meta, err := e.catalogInstance(ctx, o, id)
		if err != nil {
			return nil, meta, err
		}
		out.Service = s.Name
	}
	found, meta, err := apitype.Read[*state.Reasons](ctx, e.Store, o, &state.Why{Service: out.Service})
	switch {
	case err != nil && (!known || ctx.Err() != nil):
		return nil, meta, err
	case err != nil:
		out.CatalogUnknown = "cannot read the catalog: " + err.Error()
		if refused := e.Pool.Refused(); refused != nil {
			out.CatalogUnknown += "; the gossip pool rejects this agent: " + refused.Error()
		}
		return out, meta, nil
	}
	x := e.explanation(found)
	x.distribute(found.Instances)
	out.History = &x.history
	for i := range found.Instances {
		if s := found.Instances[i].Service; s.ID == id && catalog.SameName(s.Node, node) {
			out.Catalog = x.instance(ctx, &found.Instances[i])
			if known && out.Catalog.Local != nil {
				out.Local = out.Catalog.Local // this version also has the Obstacle field set
			}
			out.Catalog.Local = nil
			return out, meta, nil
		}
	}
	out.CatalogUnknown = "the instance is not in the catalog"
	if known && (!here.Synced || e.Pool.Refused() != nil) {
		out.CatalogUnknown += ": " + e.syncProblem(&here).Cause
	}
	return out, meta, nil
}

// catalogInstance looks up an instance of this agent's node in the catalog. It is used for an ID
// that is not registered with the agent itself.
func (e *Explainer) catalogInstance(ctx context.Context, o mvcc.ReadOptions, id string) (*catalog.Service, mvcc.Meta, error) {
	name := e.Node
	detail, meta, err := apitype.Read[*catalog.NodeDetail](ctx, e.Store, o, &catalog.NodeServices{Node: name})
	if err != nil {
		return nil, meta, err
	}
	if detail != nil {
		for _, s := range detail.Services {
			if s.ID == id {
				return s, meta, nil
			}
		}
	}
	return nil, meta, &mvcc.Error{Code: mvcc.Unknown, Text: fmt.Sprintf(
		"Unknown service ID %q: not registered with this agent or in the catalog for node %q", id, name)}
}

// explanation holds the context shared by all instances in one response.
type explanation struct {
	*Explainer
	// checks caches the explanation of each check by node and check ID, so that all instances on a
	// node share one explanation of each node check.
	checks      map[[2]string]*apitype.CheckReasons
	onlyPassing bool
	history     apitype.HistoryReach
	members     map[string]gossip.Member // by name in lower case
	// remote is set if the instances are in another datacenter. This agent's local state and member
	// list then say nothing about them.
	remote bool
	// distribution and shares say how traffic is divided among the instances.
	// [explanation.distribute] sets both.
	distribution *health.Distribution
	shares       map[instance]health.Share
	percentages  bool
	tokens       ownTokens
}

func (e *Explainer) explanation(found *state.Reasons) *explanation {
	x := &explanation{
		Explainer: e, onlyPassing: e.Settings.OnlyPassing(), members: map[string]gossip.Member{}, checks: map[[2]string]*apitype.CheckReasons{},
		history: apitype.HistoryReach{Begins: found.Begins, Text: fmt.Sprintf("history begins at index %d", found.Begins)},
		tokens:  ownTokens{access: e.Access, deadline: time.Now().Add(tokenTimeout), resolved: map[string]resolvedToken{}},
	}
	if found.Begins == 0 {
		x.history.Text = "history is complete"
	}
	if found.BeganAt > 0 {
		x.history.Time = timeOrNone(timeOf(found.BeganAt))
	}
	for _, m := range e.Pool.Members() {
		x.members[strings.ToLower(m.Name)] = m
	}
	return x
}

// isOwnNode reports whether node is this agent's own node.
func (x *explanation) isOwnNode(node string) bool { return !x.remote && catalog.SameName(node, x.Node) }

func timeOf(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

// timeOrNone returns t in UTC, or nil if t is zero.
func timeOrNone(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC()
	return &t
}

// internalAddressText says why this agent omits an instance; see [health.HostOnlyMeta].
const internalAddressText = "its container does not publish the port, so only the agents on its own host return it"

// instance explains a registered instance.
func (x *explanation) instance(ctx context.Context, r *state.Reason) *apitype.InstanceReasons {
	s := r.Service
	entry := entryOf(r)
	out := &apitype.InstanceReasons{
		Node: r.Node.Name, NodeID: r.Node.ID, NodeAddress: r.Node.Address, ServiceID: s.ID, Service: s.Name,
		Address: cmp.Or(s.Address, r.Node.Address), Port: s.Port, Tags: append([]string{}, s.Tags...), Weights: s.Weights,
		Checks: []*apitype.CheckReasons{}, Removal: []apitype.Removal{},
		Registered: x.step(r.Registered, s.CreateIndex), Written: x.step(r.Written, s.ModifyIndex),
		Changes: changesOf(r), ChangesCut: r.Truncated, Shared: r.Shared != nil, Warnings: sharedWarnings(r),
	}
	out.Warnings = append(out.Warnings, registration.AddressFaults(r.Node, s)...)
	if node, _ := netip.ParseAddr(r.Node.Address); containers.IsOutOfReach(s, node, maps.Values(x.members)) {
		out.Warnings = append(out.Warnings, "its address is on a Docker bridge, which other hosts cannot reach; "+
			"publish the container's port, run the agent on the host's network, and omit the label muster.network")
	}
	for _, other := range r.SameAddress {
		out.Warnings = append(out.Warnings, fmt.Sprintf("instance %s of service %s on %s has the same address and port; "+
			"if one of the two has stopped, the other may be answering its checks and requests", other.ID, other.Service, other.Node))
	}
	for i := range r.Checks {
		out.Checks = append(out.Checks, x.check(&r.Checks[i]))
	}
	out.DNS = apitype.DNSVerdict{Default: byDNS(entry, false), Configured: byDNS(entry, x.onlyPassing), Remark: remark(out)}
	x.dnsOmission(ctx, &out.DNS, entry)
	out.Passing, out.Traffic = byPassing(entry), trafficReasons(entry, x.percentages)
	if out.DNS.Configured.Answered && entry.IsInternalToOtherHost(x.Host) {
		out.DNS.Omitted, out.DNS.Remark = true, internalAddressText
		out.Passing.Answered, out.Passing.Weight = false, 0
	}
	drainReasons(out, r)
	out.Starting = isStarting(entry, r)
	share := x.shares[nameOf(entry)]
	out.Share, out.Standby, out.DNS.Configured.Weight = share.Fraction, standbyText(share), share.Weight
	if x.ServesXDS && !x.remote {
		if reason := entry.XDSOmission(); reason != "" {
			out.XDS = "xDS omits it, because " + reason
		}
	}
	if x.isOwnNode(s.Node) {
		if here, ok := x.Local.InstanceState(s.ID); ok {
			out.Local = localReasons(&here)
			out.Local.Obstacle = x.syncObstacle(ctx, &here, entry)
		}
	}
	x.removal(out, r)
	advise(out)
	x.adviseReturning(out)
	return out
}

func isStarting(e *health.Entry, r *state.Reason) bool {
	return time.Now().UnixMilli() < overview.StartingUntil(e, func(check *health.Check) int64 {
		for _, c := range r.Checks {
			if c.Check == check {
				return c.Start
			}
		}
		return 0
	})
}

func entryOf(r *state.Reason) *health.Entry {
	e := &health.Entry{Node: r.Node, Service: r.Service, Reweighted: r.Reweighted, FailOpen: r.FailOpen, MaxOverloadPercent: r.MaxOverloadPercent,
		Group: r.Group, GroupShare: r.GroupShare}
	for _, c := range r.Checks {
		e.Checks = append(e.Checks, c.Check)
	}
	return e
}

// removed explains a deregistered instance.
func (x *explanation) removed(r *state.Reason) *apitype.RemovedReasons {
	s := r.Service
	out := &apitype.RemovedReasons{Node: s.Node, ServiceID: s.ID, Address: s.Address, Port: s.Port,
		Registered: x.step(r.Registered, s.CreateIndex), Changes: changesOf(r), ChangesCut: r.Truncated}
	if out.Address == "" && r.Node != nil {
		out.Address = r.Node.Address
	}
	return out
}

// byDNS returns whether an instance's health allows DNS to return it. The verdict has the
// instance's weight if so, and otherwise its failing checks.
func byDNS(e *health.Entry, onlyPassing bool) apitype.Verdict {
	weight, ok := e.Weight(onlyPassing)
	if ok {
		return apitype.Verdict{Answered: true, Weight: weight, Checks: []string{}}
	}
	return excludedBy(overview.Obstacles(e, onlyPassing))
}

// byPassing returns whether an HTTP query with ?passing returns an instance. The verdict has the
// instance's weight if so, and otherwise the checks that do not pass.
func byPassing(e *health.Entry) apitype.Verdict {
	if apitype.AllPass(e) {
		return apitype.Verdict{Answered: true, Weight: e.Service.Weights.Passing, Checks: []string{}}
	}
	return excludedBy(overview.Obstacles(e, true))
}

// excludedBy returns the verdict for an instance that discovery omits because of the given checks.
func excludedBy(checks []*health.Check) apitype.Verdict {
	v := apitype.Verdict{Checks: []string{}}
	for _, c := range checks {
		v.Checks = append(v.Checks, c.ID)
	}
	return v
}

// remark returns a warning if an instance's service name or address limits how DNS can return it,
// and otherwise "".
func remark(r *apitype.InstanceReasons) string {
	if fault := catalog.NotInDNS(r.Service); fault != "" {
		return "the service cannot be resolved through DNS: " + fault
	}
	if dot := strings.LastIndexByte(r.Service, '.'); dot >= 0 {
		return fmt.Sprintf("its name %q has a dot, so DNS resolves it only while no service is named %q", r.Service, r.Service[dot+1:])
	}
	if ip, fault := catalog.ParseAddress(r.Address); !ip.IsValid() && fault == "" {
		return fmt.Sprintf("its address %q is a hostname, which DNS returns as a CNAME only if no active instance has an IP address", r.Address)
	}
	return ""
}

// scope returns "node" for a check of a node, and "service" for a check of an instance.
func scope(ofNode bool) string {
	if ofNode {
		return "node"
	}
	return "service"
}

// step converts a write from the history to its description for the API, which says when and by
// whom the write was made. s is nil if the write is older than the retained history. The result
// then has only the given Raft index, which may be zero.
func (x *explanation) step(s *state.Step, index uint64) apitype.StepReasons {
	if s == nil {
		return apitype.StepReasons{Index: index, Unknown: x.history.Text}
	}
	origin := apitype.ChangeOrigin(s.Origin)
	return apitype.StepReasons{Index: s.Index, Time: timeOrNone(timeOf(s.At)), Origin: &origin}
}

func (x *explanation) check(r *state.CheckReason) *apitype.CheckReasons {
	c := r.Check
	key := [2]string{c.Node, c.ID}
	if shared := x.checks[key]; shared != nil {
		return shared
	}
	out := &apitype.CheckReasons{CheckID: c.ID, Name: c.Name, Scope: scope(c.ServiceID == ""), Status: string(c.Status), Output: c.Output,
		Notes: c.Notes, Type: c.Type, Interval: c.Interval, Timeout: c.Timeout, RunBy: r.Runner,
		// Agents do not sync check definitions to the catalog. A stored definition therefore means
		// that the check was registered directly in the catalog.
		DefinitionOnly: c.Definition.Kind() != "",
		Turned:         x.step(r.StatusChanged, 0), Written: x.step(r.Written, c.ModifyIndex)}
	if r.Written != nil {
		out.ReportedBy = r.Written.Origin.Node
	}
	x.checks[key] = out
	return out
}

func changesOf(r *state.Reason) []*apitype.ChangeReasons {
	out := make([]*apitype.ChangeReasons, len(r.Changes))
	for i, c := range r.Changes {
		shown := &apitype.ChangeReasons{Index: c.Step.Index, Time: timeOf(c.Step.At), Origin: apitype.ChangeOrigin(c.Step.Origin), Kind: c.Kind,
			CheckID: c.CheckID, CheckName: c.CheckName, Output: c.Output, Fields: []apitype.FieldReasons{}}
		if c.CheckID != "" {
			shown.Scope = scope(c.NodeCheck)
		}
		for _, f := range c.Fields {
			shown.Fields = append(shown.Fields, apitype.FieldReasons(f))
		}
		out[i] = shown
	}
	return out
}

// localReasons describes an instance registered with this agent.
func localReasons(s *local.InstanceState) *apitype.LocalReasons {
	out := &apitype.LocalReasons{FromFile: s.FromFile, Synced: s.Synced, Refused: s.Refused, Rejection: rejection(s),
		FlapWindow: local.FlapWindow.String(), Checks: []*apitype.LocalCheckReasons{}}
	for i := range s.Checks {
		c := &s.Checks[i]
		d := c.Definition
		out.Flaps += c.Flaps
		out.Checks = append(out.Checks, &apitype.LocalCheckReasons{
			CheckID: c.Check.ID, Name: c.Check.Name, Scope: scope(c.Check.ServiceID == ""), Kind: d.Kind(),
			Status: string(c.Check.Status), Output: c.Check.Output, OutputDue: timeOrNone(c.OutputDue),
			Since: c.Since.UTC(), Flaps: c.Flaps, InitialStatus: string(d.Status),
			Interval: durationText(d.Interval), Timeout: durationText(d.Timeout), TTL: durationText(d.TTL),
			LastRun: timeOrNone(c.LastRun), NextRun: timeOrNone(c.NextRun),
			SuccessBeforePassing: d.SuccessBeforePassing, FailuresBeforeWarning: d.FailuresBeforeWarning,
			FailuresBeforeCritical: d.FailuresBeforeCritical, AliasNode: d.AliasNode, AliasService: d.AliasService,
			RemoveAfter: durationText(d.DeregisterCriticalServiceAfter), RemoveAt: timeOrNone(c.RemoveAt),
			FromFile: c.FromFile, Synced: c.Synced, LeftBehind: c.LeftBehind,
		})
	}
	return out
}

// durationText formats a duration, or returns "" for zero.
func durationText(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}

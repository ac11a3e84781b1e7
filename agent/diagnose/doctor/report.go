package doctor

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/auth/access"
	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/local/sharednode"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/text/shell"
)

// Report is an agent's response to a survey. It holds the facts that only the agent itself can
// observe, such as the state of its host and its links to other members. It is sent as JSON.
type Report struct {
	Node string
	// Now is the agent's wall clock.
	Now time.Time
	// ACLs is set if ACLs are enabled.
	ACLs     bool              `json:",omitempty"`
	Expiring []certs.Expiring  `json:",omitempty"`
	Exposed  []config.Exposure `json:",omitempty"`
	// OldMembers names some of the members that keep the server port open, because they do not prove
	// the gossip key.
	OldMembers []string    `json:",omitempty"`
	Tokens     TokenFaults `json:",omitzero"`
	// Rejected lists up to maxRejected registrations that the servers have rejected. RejectedCount
	// is their total number.
	Rejected      []local.Rejection `json:",omitempty"`
	RejectedCount int               `json:",omitempty"`
	// DockerServices is set if the agent registers services from container labels, so that a
	// rejected registration may come from a container.
	DockerServices bool `json:",omitempty"`
	// DataBytes is the size of a server's state. DataLimit is the size at which the server rejects
	// new data.
	DataBytes, DataLimit int64 `json:",omitempty"`
	// Stores lists the parts of the state that contribute most to DataBytes.
	Stores state.StoreSizes `json:",omitempty"`
	// RegisteredBytes is the memory that the agent's own registrations use, and RegisteredLimit is
	// its limit. HeaviestService names the service that uses the most.
	RegisteredBytes, RegisteredLimit int64  `json:",omitempty"`
	HeaviestService                  string `json:",omitempty"`
	// AuditFault is the reason why audit records are being lost, or empty.
	AuditFault string `json:",omitempty"`

	// Links lists the broken links from this agent to other members.
	Links    []Link         `json:",omitempty"`
	Faults   []Fault        `json:",omitempty"`
	Refusals []RejectedJoin `json:",omitempty"`
	// RefusedBy describes the client agents that have told a server that they refuse it.
	RefusedBy RefusedBy `json:",omitzero"`
	// OtherClusters lists one server of each other cluster that the agent has recently been in
	// contact with.
	OtherClusters []gossip.ForeignServer `json:",omitempty"`
	// Moved is set if this client agent has moved from one cluster to another within
	// newClusterWindow.
	Moved bool `json:",omitempty"`
	// OmittedFaults is the number of errors and warnings that did not fit into Faults.
	OmittedFaults int `json:",omitempty"`
	// JoinError is the reason why the agent is not part of a cluster.
	JoinError string `json:",omitempty"`
	// JoinFault classifies JoinError. It is empty if the error came from a library.
	JoinFault incident.Kind `json:",omitempty"`
	// Settings holds the agent's values of the settings that should be the same on all agents, by
	// name.
	Settings map[string]string `json:",omitempty"`
	// Translated is set if the agent's advertised address does not belong to its host, as with NAT.
	Translated bool `json:"-"`
	// Sources maps member names to the addresses from which those members connect to this server.
	// It has only the members that advertise a different address.
	Sources map[string]netip.Addr `json:",omitempty"`
	// Elections is the number of elections that a server has won recently.
	Elections int `json:",omitempty"`
	// Saves are the times of the latest snapshots that were saved through the agent.
	Saves []time.Time `json:",omitempty"`
	// Shared describes a server's problems with its shared node. Shared.Own is truncated to
	// maxRejected instances, and SharedOwnCount is its full length.
	Shared         sharednode.Problems `json:",omitzero"`
	SharedOwnCount int                 `json:",omitempty"`
	// Cache describes a client agent's discovery cache. It is zero on servers.
	Cache CacheReport `json:",omitzero"`
	// Missed holds the services and tags for which the agent's clients may recently have found no
	// instance.
	Missed missAges `json:",omitempty"`
	// OnlyPassing and Removals are set only in the periodic reports that agents send without a
	// survey. OnlyPassing is a client agent's dns_config.only_passing. Removals is a
	// server's list of the services and tags that have lost their last instance.
	OnlyPassing bool               `json:",omitempty"`
	Removals    []overview.Removal `json:",omitempty"`
	// Unfinished is set if the probes of the agent's files or operating system timed out.
	Unfinished bool `json:",omitempty"`
}

// trim truncates the report's lists and texts, so that the report fits into maxReportBytes.
func (r *Report) trim() {
	r.RejectedCount = len(r.Rejected)
	r.Rejected = r.Rejected[:min(len(r.Rejected), maxRejected)]
	for i := range r.Rejected {
		for _, text := range []*string{&r.Rejected[i].ID, &r.Rejected[i].Service, &r.Rejected[i].Cause} {
			*text = shorten(*text)
		}
	}
	r.SharedOwnCount, r.Shared.Own = len(r.Shared.Own), first(r.Shared.Own, maxRejected)
	for i, own := range r.Shared.Own {
		r.Shared.Own[i] = sharednode.OwnInstance{ID: shorten(own.ID), Service: shorten(own.Service), Reason: shorten(own.Reason)}
	}
	r.Faults = slices.DeleteFunc(r.Faults, func(f Fault) bool { return f.resolved })
	found := countAlarms(r.Faults)
	r.Faults = mostUrgent(r.Faults)
	for i, fault := range r.Faults {
		r.Faults[i].Detail = shorten(fault.Detail)
	}
	r.Faults = firstWithin(r.Faults, maxReportBytes/3)
	r.OmittedFaults = found - countAlarms(r.Faults)
	r.RefusedBy.Names = firstWithin(r.RefusedBy.Names, maxReportBytes/4)
}

// firstWithin returns the longest prefix of list that takes at most maxBytes as a JSON array. It
// measures the encoded size, because JSON escaping can multiply the length of text that came from a
// client.
func firstWithin[T any](list []T, maxBytes int) []T {
	size := len("[")
	for i, item := range list {
		body, _ := json.Marshal(item)
		if size += len(body) + len(","); size > maxBytes {
			return list[:i]
		}
	}
	return list
}

// countAlarms returns the number of errors and warnings.
func countAlarms(faults []Fault) (n int) {
	for _, f := range faults {
		if f.severity() != remark {
			n++
		}
	}
	return n
}

// mostUrgent returns at most maxFaults faults, the most severe first. It keeps at most maxPerKind
// warnings or notes of one kind, so that one kind cannot crowd out the others.
func mostUrgent(faults []Fault) []Fault {
	bySeverity := map[apitype.Severity][]Fault{}
	counts := map[Fault]int{}
	for _, f := range faults {
		severity, group := f.severity(), Fault{Kind: f.Kind, Confirmed: f.Confirmed}
		counts[group]++
		if counts[group] <= maxPerKind || severity == failure {
			bySeverity[severity] = append(bySeverity[severity], f)
		}
	}
	return first(slices.Concat(bySeverity[failure], bySeverity[warning], bySeverity[remark]), maxFaults)
}

// checkAgents reports the faults of all live members.
func (f *findings) checkAgents(members []gossip.Member, s results) {
	var (
		silent        []string
		visible       []Report
		refusals      []RejectedJoin
		serverOffsets []time.Duration
	)
	for _, m := range members {
		if r, ok := s.reports[m.Name]; ok && m.IsServer() {
			serverOffsets = append(serverOffsets, r.minOffset)
		}
	}
	slices.Sort(serverOffsets)
	for _, m := range members {
		switch r, ok := s.reports[m.Name]; {
		case m.Status != gossip.Alive || !f.sees(acl.Node, m.Name):
		case ok:
			f.checkReport(r.Report)
			f.checkClock(r, serverOffsets)
			visible, refusals = append(visible, r.Report), append(refusals, r.Refusals...)
		default:
			silent = append(silent, m.Name)
		}
	}
	f.skipUnfinished(visible)
	f.checkSettings(visible)
	f.checkSaves(visible)
	f.checkElections(visible)
	f.checkRefusals(members, refusals)
	f.checkAdvertised(members, s.tested, visible)
	explained := f.checkLinks(members, blameStalls(s.links, visible))
	for _, name := range silent {
		// While the survey is running, the agent's report may still arrive, so do not warn about
		// it.
		explained[name] = explained[name] || s.partial
	}
	f.checkSilent(members, silent, s.links, explained)
}

// skipUnfinished records as not examined the agents that could not finish their tests of tokens,
// files or the operating system.
func (f *findings) skipUnfinished(reports []Report) {
	var tokens, hosts []string
	for _, r := range reports {
		if r.Tokens.Untested {
			tokens = append(tokens, r.Node)
		}
		if r.Unfinished {
			hosts = append(hosts, r.Node)
		}
	}
	if len(tokens) > 0 {
		f.skip(checkToken, "Not all tokens were tested on %s within %v.", nameList(tokens), linkTimeout)
	}
	if len(hosts) > 0 {
		f.skip(checkAgent, "The files or the system of %s could not be examined within %v.", nameList(hosts), linkTimeout)
	}
}

// checkSilent reports the agents in silent, which are alive but whose reports did not arrive.
// explained holds the agents that need no warning about this, because another finding gives the
// reason.
func (f *findings) checkSilent(members []gossip.Member, silent []string, links map[string][]Link, explained map[string]bool) {
	if len(silent) > 0 {
		f.skip(checkAgent, "Settings, clocks, certificates, tokens, registrations and disks were not examined on %s.", nameList(silent))
	}
	for _, name := range silent {
		if reachesNoServer(members, links[name]) {
			c := links[name][0].rpcCause()
			f.add(apitype.Finding{Check: checkMember, Kind: kindNoServer.code, Node: name,
				Summary: fmt.Sprintf("Agent %s cannot use any server, so its services and DNS answers are out of date: %s.", name, c.text), Fix: c.fix, Command: c.command})
		}
	}
	if silent = slices.DeleteFunc(silent, func(name string) bool { return explained[name] || explained[f.examiner] }); len(silent) > 0 {
		f.addOn(nameList(silent), apitype.Finding{Kind: kindNoReport.code,
			Summary: fmt.Sprintf("These agents are alive in gossip, but their reports did not reach %s within %v: %s.", f.examiner, probeTimeout, nameList(silent)),
			Fix:     `Unless a link between servers is broken, check their load, and run "muster doctor" on them.`, Command: logCommand})
	}
}

// checkClock warns if an agent's clock differs by more than maxSkew from the median of the servers'
// clocks. With the median as the reference, an examining server whose own clock is wrong reports
// only itself instead of all other agents.
func (f *findings) checkClock(r received, serverOffsets []time.Duration) {
	if len(serverOffsets) == 0 {
		return
	}
	reference := serverOffsets[len(serverOffsets)/2]
	skew, direction := r.minOffset-reference, "ahead of"
	if behind := reference - r.maxOffset; behind > 0 {
		skew, direction = behind, "behind"
	}
	if skew > maxSkew {
		f.add(apitype.Finding{Kind: kindClockSkew.code, Node: r.Node,
			Summary: fmt.Sprintf("The clock of %s is %v %s the servers' clocks.", r.Node, skew.Round(time.Second), direction),
			Fix:     "Synchronize the time.", Command: "sudo timedatectl set-ntp true"})
	}
}

const moreMemoryFix = "Give the server more memory, or delete data. " + snapshotFirst + " " + oneAtATime

// checkReport reports the faults of one agent.
func (f *findings) checkReport(r Report) {
	f.checkSharedReport(r)
	f.checkJoinError(r)
	f.checkFaults(r)
	f.checkTokens(r)
	f.checkRejected(r)
	f.checkRegisteredMemory(r)
	f.checkCache(r.Node, r.Cache)
	for _, c := range r.Expiring {
		f.add(expiring(r, c))
	}
	f.checkExposures(r)
	if severity, ok := fullness(r.DataBytes, r.DataLimit); ok {
		out := apitype.Finding{Severity: severity, Kind: kindDataMemory.code, Node: r.Node,
			Summary: fmt.Sprintf("The data on server %s takes %d bytes, and new KV, etcd and ZooKeeper data is refused from %d.", r.Node, r.DataBytes, r.DataLimit),
			Fix:     moreMemoryFix, Command: "muster kv delete -recurse PREFIX"}
		if len(r.Stores) > 0 {
			out.Fix, out.Command = fmt.Sprintf("%s The largest parts: %v.", moreMemoryFix, r.Stores), r.Stores[0].Command
		}
		f.add(out)
	}
	if r.AuditFault != "" {
		f.add(apitype.Finding{Kind: kindAuditLost.code, Node: r.Node,
			Summary: fmt.Sprintf("Agent %s is losing audit records: %s.", r.Node, r.AuditFault),
			Fix:     "Make audit_file writable, or free space for it.", Command: "df -h"})
	}
}

// checkRegisteredMemory warns if an agent's registrations use so much memory that it will soon
// reject further registrations of its largest service.
func (f *findings) checkRegisteredMemory(r Report) {
	if r.RegisteredLimit == 0 || r.RegisteredBytes < r.RegisteredLimit/100*registeredPercent {
		return
	}
	severity, _ := fullness(r.RegisteredBytes, r.RegisteredLimit)
	out := apitype.Finding{Severity: severity, Kind: kindAgentMemory.code, Node: r.Node,
		Summary: fmt.Sprintf("The registrations on %s take %d of the %d bytes that its memory limit allows. The heaviest service or token is refused first.",
			r.Node, r.RegisteredBytes, r.RegisteredLimit),
		Fix: "Deregister unused instances and checks at that agent, or give it more memory.", Command: "muster services deregister -id=ID"}
	if r.HeaviestService != "" && f.sees(acl.Service, r.HeaviestService) {
		out.Summary += fmt.Sprintf(" Service %q takes the most.", r.HeaviestService)
	}
	f.add(out)
}

func (f *findings) checkRejected(r Report) {
	for _, e := range r.Rejected {
		if e.Service != "" && !f.sees(acl.Service, e.Service) {
			continue
		}
		out := apitype.Finding{Kind: kindRejected.code, Node: r.Node, Service: e.Service,
			Summary: fmt.Sprintf("The servers rejected the registration of %s %q on %s.", e.Kind, e.ID, r.Node),
			Fix:     "Correct the definition. The agent's log has the cause.", Command: logCommand}
		if e.Denial != "" {
			out.Summary += " " + e.Denial
		}
		ofNode := e.Kind == "check" && e.Service == ""
		if ofNode {
			out.Summary += " It has no service_id, so the agent withholds all its services from the catalog while the check is critical."
		}
		switch {
		case ofNode && e.Denial != "" && e.ID != health.NodeMaintenance:
			out.Fix = `If it checks one service, move it into that service's definition. Otherwise set a token with node:write as its "token". Then reload the agent.`
			out.Command = "muster acl token create " + nodeIdentity(r.Node, f.datacenter)
		case e.Service != "" && e.Permission == "node:write":
			out.Fix, out.Command = f.agentTokenRemedy(r, "The node is not in the catalog. Repair its agent token, which registers it.")
		case e.Full:
			out.Fix = "Free memory or disk space on the servers, as the findings about them describe. The agent then registers it again."
		case e.Cause != "":
			out.Fix, out.Command = fmt.Sprintf("Correct the definition (%s), and reload the agent.", e.Cause), reloadCommand
		case r.Tokens.AgentJoined && r.Tokens.AgentInvalid:
			out.Fix, out.Command = access.InvalidNodeTokenFix, joinTokensCommand
		case r.ACLs && e.Service != "":
			out.Fix = fmt.Sprintf(`Create a suitable token, set it as "token" in the definition, and run "%s" on that host.`, reloadCommand)
			out.Command = "muster acl token create -service-identity=" + shell.Quote(e.Service)
			if r.DockerServices {
				out.Fix += " For labelled containers, set it as acl.tokens.config_file_service_registration instead."
			}
		case r.ACLs:
			out.Fix, out.Command = f.agentTokenRemedy(r, `Create a suitable token, and set it on that host as acl.tokens.agent, or as "token" in a check's definition.`)
		}
		f.relate(out, relation{needsSpace: e.Full})
	}
	if r.RejectedCount > len(r.Rejected) {
		f.skip(checkRegistration, "Only the first %d of %d rejected registrations on %s are listed.", len(r.Rejected), r.RejectedCount, r.Node)
	}
}

func expiring(r Report, c certs.Expiring) apitype.Finding {
	out := apitype.Finding{Kind: kindCertExpires.code, Node: r.Node,
		Fix: renewFix("the host"), Command: renewCommand}
	what, verb := "certificate "+c.File, "expires"
	switch {
	case c.CA:
		what, out.Fix, out.Command = "CA "+what, "Rotate the CA in three phases, each finished on all agents and clients before the next: see "+caProcedure+".", "muster tls rotate-ca -phase=trust DIR"
	case c.Issuer != "":
		what = fmt.Sprintf("CA certificate %q in the chain of %s", c.Issuer, c.File)
		out.Fix = "Get a new certificate and chain from your CA, and replace that file and its key."
		out.Command = "openssl storeutl -noout -text -certs " + shell.Quote(c.File)
	case c.File == "":
		what, out.Fix, out.Command = "auto_encrypt certificate", "Its renewal is failing. The agent's log has the cause.", logCommand
	}
	if r.Now.After(c.At) {
		out.Kind, verb = kindCertExpired.code, "expired"
	}
	out.Summary = fmt.Sprintf("The %s on %s %s at %s.", what, r.Node, verb, c.At.UTC().Format(time.RFC3339))
	return out
}

func renewFix(host string) string {
	return fmt.Sprintf(`Renew the certificate in the output directory of "muster tls bootstrap", and install it on %s with "muster setup push" or "muster setup host".`, host)
}

// fullness grades the usage of a limit: an error at the limit, and a warning from fullPercent of
// it. The boolean is false if the usage is lower, or if there is no limit.
func fullness(used, limit int64) (apitype.Severity, bool) {
	if used >= limit {
		return apitype.SeverityError, limit > 0
	}
	return apitype.SeverityWarning, used >= limit/100*fullPercent
}

package doctor

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/muster-sd/muster/agent/cluster/witness"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
)

// examineRefusing returns the diagnosis of a client agent that refuses the servers. Any caller may
// see the refusal, because the error of every request names it too.
func (d *Doctor) examineRefusing(ctx context.Context, f *findings, token string, r witness.ServerRefusal) apitype.Diagnosis {
	if caller, err := d.caller(ctx, token); err == nil {
		f.caller, f.examiner = caller, d.Node
		d.checkOwn(ctx, f)
		// The refusal causes these findings, and their remedies would be wrong.
		f.found = slices.DeleteFunc(f.found, func(finding apitype.Finding) bool { return finding.Check == checkJoin })
	}
	f.addCause(apitype.Finding{Kind: kindRefusedServer.code, Node: f.examiner, Command: r.Command(), RunOn: "the server at " + r.Server.Addr().String(),
		Summary: fmt.Sprintf("This agent refuses the server at %s %s.", r.Server, r.Explanation()),
		Fix:     r.Advice() + ". See " + refusalProcedure + "."})
	f.skip(checkAll, "Other agents and the catalog were not examined, because this agent uses no server.")
	return f.diagnosis()
}

// refusingAgents lists the client agents that refuse this cluster's servers. Those agents ignore the
// gossip of all these servers, which looks like a fault of the network, or like a failed join.
type refusingAgents struct {
	// server names a server that the agents have told of their refusal. If there are no agents, it
	// names the examining server.
	server string
	agents []witness.Refuser
}

// RefusedBy is the part of a server's [Report] that lists the refusing agents. It has the details of
// only one refusal, so that the names of about a thousand agents fit into the report.
type RefusedBy struct {
	Names []string
	// First is the refusal of the first agent in Names.
	First witness.ServerRefusal
}

// reportRefusers converts a server's list of refusing agents for its report.
func reportRefusers(agents []witness.Refuser) (out RefusedBy) {
	for _, agent := range agents {
		out.Names, out.First = append(out.Names, agent.Name), agents[0].ServerRefusal
	}
	return out
}

// foundRefusal reports whether a server's report in a finished survey names a refusing agent.
func (s results) foundRefusal() bool {
	return slices.ContainsFunc(s.members, func(m gossip.Member) bool { return len(s.refusersOf(m)) > 0 })
}

// refusersOf returns the refusing agents in a server's report. Only the first one can have an address.
func (s results) refusersOf(m gossip.Member) (agents []witness.Refuser) {
	if !m.IsServer() {
		return nil
	}
	reported := s.reports[m.Name].RefusedBy
	refusal := reported.First
	for _, name := range reported.Names {
		// A server lists an agent for a while after the end of its refusal. An agent that still
		// refuses the servers cannot deliver a report.
		if _, hasReported := s.reports[name]; !hasReported {
			agents = append(agents, witness.Refuser{Name: name, ServerRefusal: refusal})
		}
		refusal.Agent = netip.AddrPort{}
	}
	return agents
}

// withReported adds the agents in the other servers' reports to the examining server's own list. An
// agent tells only the servers that it has met, and may never meet the examining server.
func (r refusingAgents) withReported(s results) refusingAgents {
	examiner := r.server
	for _, m := range s.members {
		// The examining server's report can be older than its own list.
		if reported := s.refusersOf(m); m.Name != examiner && len(reported) > 0 {
			if len(r.agents) == 0 {
				r.server = m.Name
			}
			r.agents = slices.Concat(r.agents, reported)
		}
	}
	return r
}

// removeFrom returns a copy of members without the refusing agents.
func (r refusingAgents) removeFrom(members []gossip.Member) []gossip.Member {
	refuses := map[string]bool{}
	for _, agent := range r.agents {
		refuses[agent.Name] = true
	}
	return slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool { return refuses[m.Name] && !m.IsServer() })
}

// checkRefusers reports the refusing agents, and removes the findings that their refusal causes.
// The caller must therefore wait for all other checks first.
func (f *findings) checkRefusers(r refusingAgents) {
	if len(r.agents) == 0 {
		return
	}
	refuses, command := map[string]bool{}, "muster join ADDRESS"
	var names []string
	for _, agent := range r.agents {
		if refuses[agent.Name] = true; f.sees(acl.Node, agent.Name) {
			if names = append(names, agent.Name); agent.Agent.IsValid() {
				command = agent.Command()
			}
		}
	}
	f.found = slices.DeleteFunc(f.found, func(finding apitype.Finding) bool {
		return finding.Kind == kindCannotJoin.code && refuses[finding.Node]
	})
	maps.DeleteFunc(f.agentNotes, func(n apitype.Note, _ []string) bool { return n.Check == checkLog })
	summary := fmt.Sprintf("Client agents refuse server %s %s", r.server, r.agents[0].Explanation())
	if len(names) > 0 {
		summary += ": " + nameList(names)
	}
	f.addCause(apitype.Finding{Kind: kindRefusedServer.code, Node: r.server, Summary: summary + ".", Command: command, RunOn: r.server,
		Fix: fmt.Sprintf(`If the agents' former servers can return, stop this cluster's servers, and start the former ones. If they are gone for good, `+
			`run "muster join" on server %s, with the address of any client agent. See %s.`, r.server, refusalProcedure)})
}

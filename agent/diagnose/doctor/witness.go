package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/muster-sd/muster/agent/cluster/witness"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
)

// examineRefusing returns the diagnosis of a client agent that refuses the servers. Any caller may
// see the refusal, because the error of every request names it too.
func (d *Doctor) examineRefusing(ctx context.Context, f *findings, token string, r witness.Refusal) apitype.Diagnosis {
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

// checkRefusers reports the client agents that refuse this server. Those agents ignore this server's
// gossip, which looks like a fault of the network, or like a failed join. checkRefusers removes such
// findings, so the caller must wait for all other checks first.
func (f *findings) checkRefusers(refusers []witness.Refuser) {
	if len(refusers) == 0 {
		return
	}
	refuses, command := map[string]bool{}, "muster join ADDRESS"
	var names []string
	for _, r := range refusers {
		if refuses[r.Name] = true; f.sees(acl.Node, r.Name) {
			names, command = append(names, r.Name), r.Command()
		}
	}
	f.found = slices.DeleteFunc(f.found, func(finding apitype.Finding) bool {
		return finding.Kind == kindCannotJoin.code && refuses[finding.Node]
	})
	maps.DeleteFunc(f.agentNotes, func(n apitype.Note, _ []string) bool { return n.Check == checkLog })
	summary := fmt.Sprintf("Client agents refuse server %s %s", f.examiner, refusers[0].Explanation())
	if slices.Sort(names); len(names) > 0 {
		summary += ": " + nameList(names)
	}
	f.addCause(apitype.Finding{Kind: kindRefusedServer.code, Node: f.examiner, Summary: summary + ".", Command: command, RunOn: f.examiner,
		Fix: fmt.Sprintf(`If the agents' former servers can return, stop this cluster's servers, and start the former ones. If they are gone for good, `+
			`run "muster join" on server %s, with the address of any client agent. See %s.`, f.examiner, refusalProcedure)})
}

// withoutRefusers returns a copy of members without the client agents that refuse this server.
// Those agents ignore this server's gossip, which would look like a fault of the network.
func withoutRefusers(members []gossip.Member, refusers []witness.Refuser) []gossip.Member {
	refuses := map[string]bool{}
	for _, r := range refusers {
		refuses[r.Name] = true
	}
	return slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool { return refuses[m.Name] && !m.IsServer() })
}

package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/incident"
)

// RejectedJoin describes another agent's recent attempt to join the gossip pool, which the
// reporting agent rejected.
type RejectedJoin struct {
	// Address and Member identify the rejected agent, and Reason says why it was rejected. If the
	// join message could not be decoded, Address has no port and Member is empty.
	Address, Member, Reason string
	Age                     time.Duration
	// Kind classifies Reason. It is empty if the error came from a library.
	Kind incident.Kind `json:",omitempty"`
}

// refusalsOf returns a RejectedJoin for each server whose cluster was separated from this cluster
// by a disaster recovery.
func refusalsOf(relatives []gossip.ForeignServer) (out []RejectedJoin) {
	for _, r := range relatives {
		out = append(out, RejectedJoin{Address: r.Address.String(), Member: r.Name, Reason: shorten(r.Comparison), Age: time.Since(r.Seen), Kind: incident.OtherHistory})
	}
	return out
}

// checkRefusals reports the agents whose attempts to join were rejected, once for each address. It
// omits agents that have joined since.
func (f *findings) checkRefusals(members []gossip.Member, refusals []RejectedJoin) {
	// A recovery has split the cluster. That also explains the rejections for belonging to another
	// cluster, so drop them.
	if slices.ContainsFunc(refusals, func(r RejectedJoin) bool { return r.Kind == incident.OtherHistory }) {
		refusals = slices.DeleteFunc(refusals, func(r RejectedJoin) bool { return r.Kind == incident.OtherCluster })
	}
	slices.SortFunc(refusals, func(a, b RejectedJoin) int {
		return cmp.Or(cmp.Compare(a.Address, b.Address), cmp.Compare(a.Age, b.Age))
	})
	for _, r := range slices.CompactFunc(refusals, func(a, b RejectedJoin) bool { return a.Address == b.Address }) {
		joined := false
		for _, m := range members {
			// Find the rejected agent among the members, by address and port, or by IP address
			// alone if the rejection has no port. Many members can share a loopback IP address.
			// Such an address therefore matches only a member whose status has changed since the
			// rejection.
			if m.AddrPort().String() == r.Address || (m.Addr.String() == r.Address && (!m.Addr.IsLoopback() || time.Since(m.Since) < r.Age)) {
				joined, r.Member = joined || m.Status == gossip.Alive || (m.Status == gossip.Left && time.Since(m.Since) < r.Age) || (m.Status == gossip.Failed && r.Age-time.Since(m.Since) > failureDelay), cmp.Or(r.Member, m.Name)
			}
		}
		if joined {
			continue
		}
		// The reason can name any node, so the caller needs node:read on all nodes.
		if f.caller != nil && f.caller.CheckBelow(acl.Node, "", acl.Read) != nil {
			f.skipFiltered()
			continue
		}
		c, who := joinCause(r.Kind, r.Reason), "An agent"
		if r.Member != "" {
			who = "Agent " + r.Member
		}
		f.addOn(cmp.Or(hostOf(r.Address), r.Address), apitype.Finding{Kind: kindCannotJoin.code, Node: r.Member,
			Summary: fmt.Sprintf("%s at %s cannot join: %s (%s).", who, r.Address, c.text, r.Reason), Fix: c.fix, Command: c.command})
	}
}

// checkJoinError reports why an agent is not part of the cluster.
func (f *findings) checkJoinError(r Report) {
	if r.JoinError == "" {
		return
	}
	c := joinCause(r.JoinFault, r.JoinError)
	summary := fmt.Sprintf("Agent %s cannot join, because %s", r.Node, c.text)
	if c != noJoinList {
		summary += f.detail(r.Node, r.JoinError)
	}
	f.add(apitype.Finding{Kind: kindCannotJoin.code, Node: r.Node, Summary: summary + ".", Fix: c.fix, Command: c.command})
}

// checkAnonymously reports the faults that can explain why this agent has no leader. The findings
// contain no names, addresses or error texts, so that they can be shown to an unauthenticated
// caller.
func (f *findings) checkAnonymously(r Report) {
	add := func(check, kind, what string, c cause) {
		finding := apitype.Finding{Severity: failure, Check: check, Kind: kind, Summary: fmt.Sprintf("This agent %s: %s.", what, c.text), Fix: c.fix, Command: c.command}
		switch {
		case slices.ContainsFunc(f.found, func(other apitype.Finding) bool { return other.Summary == finding.Summary }):
		case check == checkNetwork:
			f.addOn("the host of this agent, and on the servers", finding)
		default:
			f.add(finding)
		}
	}
	if r.JoinError != "" {
		add(checkJoin, kindCannotJoin.code, "cannot join", joinCause(r.JoinFault, r.JoinError))
	}
	for _, l := range r.Links {
		if c, ok := pathCauses[l.Gossip]; ok && l.RPC != "" {
			add(checkNetwork, kindServerLink.code, "cannot reach a server", c)
		} else if ok {
			add(checkNetwork, kindGossipLink.code, "cannot use the gossip port of another member", c)
		}
		if l.RPC != "" && !l.isDown() {
			add(checkNetwork, kindServerLink.code, "cannot use the server port of a server", l.rpcCause())
		}
	}
	if r.Translated && (r.JoinError != "" || len(r.Links) > 0) {
		add(checkNetwork, kindAdvertised.code, "may be unreachable", cause{"advertise_addr is not an address of this host", advertiseFix, "ip address"})
	}
	for _, fault := range r.Faults {
		if k := kinds[fault.Kind]; fault.severity() == failure && k.check != checkToken {
			add(k.check, fault.Kind, "has a fault", cause{"it " + k.summary, k.fix, k.command})
		}
	}
}

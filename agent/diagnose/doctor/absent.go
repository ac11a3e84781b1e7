package doctor

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
)

const advertiseFix = "Set advertise_addr or bind_addr to an address at which the other agents reach the host, and restart its agent. " + oneAtATime

// paths holds the results of gossip probes that the examining agent has sent, by the name of the
// probed member.
type paths map[string]gossip.PathFault

// testPaths concurrently probes the gossip ports of the members, within linkTimeout. It probes only
// the first maxSuspects members.
//
// A probe pings the member over both UDP and TCP, without joining its gossip pool. The outcome of
// the TCP ping tells four causes of failure apart: a firewall, a frozen agent, a different
// encryption key, and a different agent at the same address.
func testPaths(ctx context.Context, pool *gossip.Pool, members []gossip.Member) paths {
	ctx, cancel := context.WithTimeout(ctx, linkTimeout)
	defer cancel()
	members = first(members, maxSuspects)
	results := make([]gossip.PathFault, len(members))
	var probes sync.WaitGroup
	for i := range members {
		probes.Go(func() { results[i] = pool.TestPath(ctx, &members[i]) })
	}
	probes.Wait()
	out := paths{}
	for i, m := range members {
		out[m.Name] = results[i]
	}
	return out
}

// absentMembers returns the members that have failed or left, most recent first. Members that left
// are included because a client agent that stops and cannot start again also has the status "left".
// A member that left is omitted if a live member now uses its address and port.
func absentMembers(members []gossip.Member) []gossip.Member {
	taken := map[netip.AddrPort]bool{}
	for _, m := range members {
		taken[m.AddrPort()] = taken[m.AddrPort()] || m.Status == gossip.Alive
	}
	absent := slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool {
		return m.Status != gossip.Failed && (m.Status != gossip.Left || taken[m.AddrPort()])
	})
	slices.SortFunc(absent, func(a, b gossip.Member) int { return b.Since.Compare(a.Since) })
	return absent
}

// checkAbsent reports each failed member, with the cause that the gossip probe in tested indicates.
// It also reports a member that has left the cluster if its agent is still running, or if it is a
// server and the cluster has too few servers.
func (f *findings) checkAbsent(members []gossip.Member, tested paths) {
	short := lacksServers(members)
	for _, m := range absentMembers(members) {
		if !f.sees(acl.Node, m.Name) {
			continue
		}
		path, probed := tested[m.Name]
		c, broken := pathCauses[path]
		kind, state, age := kindNodeFailed.code, "has failed", time.Since(m.Since)
		if m.Status == gossip.Left {
			kind, state = kindNodeLeft.code, fmt.Sprintf("left the cluster %v ago", age.Round(time.Second))
		}
		gone := !probed || slices.Contains([]gossip.PathFault{gossip.PathClosed, gossip.PathSilent, gossip.PathRejected, gossip.PathOtherCluster}, path)
		switch {
		case m.Status == gossip.Left && path == gossip.PathRejected && age < leftWindow:
			// The member has left recently, and the agent at its address rejects the probe, so
			// report it. After leftWindow, the rejection could instead mean that another agent has
			// taken over the address.
		case m.Status == gossip.Left && gone && !(m.IsServer() && short):
			if probed && age < leftWindow {
				f.note(checkMember, `Node %s %s: %s. Unless that is intended, run "sudo muster doctor" there.`, m.Name, state, c.text)
			}
			continue
		case !probed:
			c = cause{"", "Start its agent.", statusCommand}
		case !broken:
			c = cause{"its agent is running, but has not rejoined", `Its retry_join is missing or stale, or it is rejected. "muster doctor" on that host has the reason.`, logCommand}
		}
		if m.Status == gossip.Failed && path == gossip.PathSilent {
			c.fix += ` If the host is up, "` + hostDoctorCommand + `" there tests its addresses.`
		}
		if m.Status == gossip.Failed && gone {
			c.fix += " If the host is gone for good, remove it with: " + forceLeave(m.Name)
		}
		if m.Status == gossip.Left && m.IsServer() {
			c.fix += " If the server is retired, remove it with: " + prune(m.Name)
		}
		out := apitype.Finding{Kind: kind, Node: m.Name, Fix: c.fix, Command: c.command,
			Summary: strings.TrimSuffix(fmt.Sprintf("Node %s at %s %s: %s", m.Name, m.AddrPort(), state, c.text), ": ") + "."}
		check := f.liveness(m.Name)
		// Without a leader, the health overview takes node failures from gossip instead of the
		// catalog.
		shown := f.isLeaderless() || (check != nil && check.Status == health.Critical)
		if m.Status == gossip.Failed && (broken || !probed) && check != nil && !shown {
			out.Severity, out.Summary = failure, out.Summary+" The catalog still has it as alive, so clients get its instances."
		}
		f.relate(out, relation{inOverview: m.Status == gossip.Failed && shown})
	}
}

// checkOrphans reports the agents that are alive according to the catalog, but are not members of
// the gossip pool. This happens after a disaster recovery, for example.
func (f *findings) checkOrphans(members []gossip.Member) {
	known := make(map[string]bool, len(members))
	for _, m := range members {
		known[strings.ToLower(m.Name)] = true
	}
	var names []string
	summary, _ := f.view.Summary(nil, nil, nil)
	for _, n := range summary.Nodes {
		if c := f.liveness(n.Name); c != nil && c.Status != health.Critical && !known[strings.ToLower(n.Name)] && f.sees(acl.Node, n.Name) {
			names = append(names, n.Name)
		}
	}
	if len(names) > 0 {
		f.add(apitype.Finding{Kind: kindNotJoined.code,
			Summary: fmt.Sprintf("These agents count as alive, but have not joined the servers, so the health of their instances is unknown: %s.", nameList(names)),
			Fix: "Do nothing if they belong to another cluster that still runs, as after a restore into a staging cluster. " +
				"If they belong to this one and the servers have new addresses, join one of them from a server, and correct retry_join. " +
				"The leader removes the nodes that have not joined within three minutes.",
			Command: "muster join ADDRESS"})
	}
}

// lacksServers reports whether fewer servers are alive than the highest bootstrap_expect among
// them, or fewer than the three that are needed to tolerate a failure.
func lacksServers(members []gossip.Member) bool {
	live, expected := 0, 3
	for _, m := range members {
		if m.IsServer() && m.Status == gossip.Alive {
			expect, _ := strconv.Atoi(m.Tags["expect"])
			live, expected = live+1, max(expected, expect)
		}
	}
	return live < expected
}

// checkAdvertised reports the members whose advertised address is probably wrong: they do not
// respond at that address, but are connected to a server from a different address.
func (f *findings) checkAdvertised(members []gossip.Member, tested paths, reports []Report) {
	for _, m := range members {
		if !slices.Contains([]gossip.PathFault{gossip.PathSilent, gossip.PathClosed, gossip.PathRejected}, tested[m.Name]) || !f.sees(acl.Node, m.Name) {
			continue
		}
		if i := slices.IndexFunc(reports, func(r Report) bool { return r.Sources[m.Name].IsValid() }); i >= 0 {
			f.add(apitype.Finding{Kind: kindAdvertised.code, Node: m.Name,
				Summary: fmt.Sprintf("Node %s advertises the address %s, where it does not respond, but connects from %s.", m.Name, m.Addr, reports[i].Sources[m.Name]),
				Fix:     advertiseFix, Command: "ip address"})
		}
	}
}

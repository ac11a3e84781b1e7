package doctor

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
)

// Link is the result of an agent's probes of another member.
type Link struct {
	To     string
	Gossip gossip.PathFault `json:",omitempty"`
	// RPC is the error from opening a new connection to the member's server port, or empty.
	RPC string `json:",omitempty"`
	// Dial classifies the error in RPC. It is empty if the error has no known type.
	Dial dialFault `json:",omitempty"`
}

func (l Link) rpcCause() cause { return dialCause(l.Dial, l.RPC) }

// isDown reports whether the probed agent is stopped or frozen. That explains any error on its
// server port.
func (l Link) isDown() bool {
	return l.Gossip == gossip.PathHung || (l.Gossip == gossip.PathClosed && (l.RPC == "" || l.rpcCause() == noListener))
}

// edge is a failed probe from one member to a port of another member.
type edge struct {
	from, to *gossip.Member
	err      string
}

// linkFailure describes how links are broken: the cause, and whether the server port or the gossip
// port is affected. Only edges with equal breakages are combined into one finding.
type linkFailure struct {
	cause
	serverPort bool
	// mutual is set if the probe cannot tell in which direction the traffic fails.
	mutual bool
}

// checkLinks reports the broken links between live members. links holds the probe results by the
// name of the probing agent.
//
// The result names the agents for which a broken link can explain a missing report: those that a
// finding blames, and those that cannot connect to a server.
func (f *findings) checkLinks(members []gossip.Member, links map[string][]Link) (explained map[string]bool) {
	live := map[string]*gossip.Member{}
	for i, m := range members {
		if m.Status == gossip.Alive && f.sees(acl.Node, m.Name) {
			live[m.Name] = &members[i]
		}
	}
	explained, broken := map[string]bool{}, map[linkFailure][]edge{}
	for name, list := range links {
		for _, l := range list {
			from, to := live[name], live[l.To]
			if from == nil || to == nil {
				continue
			}
			if c, ok := pathCauses[l.Gossip]; ok {
				b := linkFailure{cause: c, mutual: slices.Contains([]gossip.PathFault{gossip.PathNoUDP, gossip.PathOtherKey, gossip.PathLossy, gossip.PathSlow}, l.Gossip)}
				broken[b] = append(broken[b], edge{from, to, ""})
			}
			if l.RPC != "" && !l.isDown() {
				b := linkFailure{cause: l.rpcCause(), serverPort: true}
				if l.Gossip == gossip.PathSmallOnly {
					b.cause = pathCauses[l.Gossip]
				}
				broken[b], explained[name] = append(broken[b], edge{from, to, l.RPC}), true
			}
		}
	}
	for b, edges := range broken {
		slices.SortFunc(edges, func(x, y edge) int {
			return cmp.Or(cmp.Compare(x.to.Name, y.to.Name), cmp.Compare(x.from.Name, y.from.Name))
		})
		for len(edges) > 0 {
			culprit := commonEnd(edges)
			f.add(b.finding(culprit, edges))
			explained[culprit.Name] = true
			edges = slices.DeleteFunc(edges, func(e edge) bool { return e.from == culprit || e.to == culprit })
		}
	}
	return explained
}

// commonEnd returns the member that is an endpoint of the most edges. A fault on one host breaks
// many links, and should be reported as one finding about that host.
func commonEnd(edges []edge) *gossip.Member {
	counts, most := map[*gossip.Member]int{}, edges[0].to
	for _, e := range edges {
		for _, end := range []*gossip.Member{e.to, e.from} {
			counts[end]++
			if counts[end] > counts[most] {
				most = end
			}
		}
	}
	return most
}

// finding returns one finding that describes all edges from or to the member m.
func (b linkFailure) finding(m *gossip.Member, edges []edge) apitype.Finding {
	out := apitype.Finding{Kind: kindGossipLink.code, Node: m.Name, Fix: b.fix, Command: b.command}
	var callers, targets []string
	var port, example string
	for _, e := range edges {
		switch m {
		case e.to:
			callers = append(callers, e.from.Name)
		case e.from:
			targets = append(targets, e.to.Name)
		default:
			continue
		}
		if port = fmt.Sprint("gossip port ", e.to.Port); b.serverPort {
			out.Kind = kindServerLink.code
			port, example = "server port "+e.to.Tags["port"], fmt.Sprintf(" (%s: %s)", e.from.Name, e.err)
			if e.from.IsServer() {
				out.Severity, out.Fix = failure, b.fix+" Until then, do not restart another server: the next election may fail."
			}
		}
	}
	host := fmt.Sprintf("%s (%s)", m.Name, m.Addr)
	route := "between " + host + " and " + nameList(append(callers, targets...))
	if !b.mutual && targets == nil {
		route = "to " + host + " from " + nameList(callers)
	} else if !b.mutual && callers == nil {
		route = "from " + host + " to " + nameList(targets)
	}
	out.Summary = fmt.Sprintf("Traffic %s fails on %s: %s%s.", route, port, b.text, example)
	return out
}

// reachesNoServer reports whether an agent's links to all live servers are broken.
func reachesNoServer(members []gossip.Member, links []Link) bool {
	return len(links) > 0 && !slices.ContainsFunc(members, func(m gossip.Member) bool {
		return m.IsServer() && m.Status == gossip.Alive && !slices.ContainsFunc(links, func(l Link) bool { return l.To == m.Name && l.RPC != "" })
	})
}

// blameStalls returns a copy of links in which packet loss is attributed to a frozen or CPU-starved
// agent, if one is involved, instead of the network. Lost or late pings to such an agent become
// PathHung. Lost or late pings from such an agent are ignored.
//
// A starved agent that still responds over TCP can explain late packets, but not the loss of all
// UDP packets.
func blameStalls(links map[string][]Link, reports []Report) map[string][]Link {
	hung, starved := map[string]bool{}, map[string]bool{}
	for _, r := range reports {
		starved[r.Node] = slices.ContainsFunc(r.Faults, func(f Fault) bool { return f.Kind == kindCPUWait.code })
	}
	for from, list := range links {
		for _, l := range list {
			hung[l.To] = hung[l.To] || (l.Gossip == gossip.PathHung && !starved[from])
		}
	}
	out := map[string][]Link{}
	for from, list := range links {
		for _, l := range list {
			late := l.Gossip == gossip.PathLossy || l.Gossip == gossip.PathSlow
			switch lost := late || l.Gossip == gossip.PathNoUDP; {
			case lost && hung[l.To], late && starved[l.To]:
				l.Gossip = gossip.PathHung
			case lost && hung[from], late && starved[from]:
				l.Gossip = gossip.PathWorks
			}
			out[from] = append(out[from], l)
		}
	}
	return out
}

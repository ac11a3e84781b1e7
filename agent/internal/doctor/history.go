package doctor

import (
	"fmt"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
)

// checkVanished reports the services without instances that clients still look up, or whose last instance went with a
// node that has left. An agent that cannot start again looks like a retired one.
func (f *findings) checkVanished(removals []overview.Removal, members []gossip.Member, s results) {
	left := map[string]bool{}
	for _, m := range absentees(members) {
		left[strings.ToLower(m.Name)] = m.Status == gossip.Left && time.Since(m.Since) < leftWindow
	}
	callers := f.callersOf(removals, s)
	for _, r := range removals {
		agentLeft := r.NodeGone && left[strings.ToLower(r.Node)]
		if callers[r.Service] == nil && !agentLeft || !f.sees(acl.Node, r.Node) || !f.sees(acl.Service, r.Service) {
			continue
		}
		out := api.Finding{Kind: kindServiceVanished.code, Node: r.Node, Service: r.Service, Command: hostDoctorCommand,
			Summary: fmt.Sprintf("Service %s has had no instance since the agent of %s left the cluster.", r.Service, r.Node),
			Fix:     "Find out why that agent has not returned. If it is retired, remove it with: " + prune(r.Node)}
		if nodes := callers[r.Service]; nodes != nil {
			out.Kind, out.Command = kindServiceMissing.code, "muster why "+operand(r.Service)
			out.Summary = fmt.Sprintf("Service %s has lost its last instance, on %s, but clients still look it up at %s.", r.Service, r.Node, nameList(nodes))
			out.Fix = "Start an instance. If the service is retired, remove it from those clients."
		}
		f.relate(out, relation{inOverview: out.Kind == kindServiceVanished.code})
	}
}

// callersOf returns the agents at which clients look up each of the removed services.
func (f *findings) callersOf(removals []overview.Removal, s results) map[string][]string {
	removed, callers := map[serviceKey]overview.Removal{}, map[string][]string{}
	for _, r := range removals {
		removed[keyOf(r.Service)] = r
	}
	for node, report := range s.reports {
		for key := range report.Missed {
			if r, ok := removed[key]; ok && report.Missed.wants(key, r, s.began) && f.sees(acl.Node, node) {
				callers[r.Service] = append(callers[r.Service], node)
			}
		}
	}
	return callers
}

// checkFlapping reports the nodes that have failed repeatedly. Between two failures, all probes of them succeed.
func (f *findings) checkFlapping(records []state.Record, now time.Time) {
	failures := map[string]int{}
	for _, r := range records {
		for _, c := range r.Changes {
			if check, ok := c.After.(*health.Check); ok && check.ID == health.SerfHealth && check.Status == health.Critical && now.Sub(time.UnixMilli(r.View.At)) < flapWindow {
				failures[check.Node]++
			}
		}
	}
	for node, count := range failures {
		if count >= minFlaps && f.sees(acl.Node, node) {
			f.add(api.Finding{Kind: kindNodeFlaps.code, Node: node, Command: logCommand,
				Summary: fmt.Sprintf("Node %s has failed %d times in the last %v, so its network link is flapping or its agent keeps stopping.", node, count, flapWindow),
				Fix:     "Its log shows whether the agent has restarted or was paused. Otherwise repair its network."})
		}
	}
}

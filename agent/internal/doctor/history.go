package doctor

import (
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
)

// checkVanished reports the services whose last instance went with a node that has left. An agent that cannot start
// again looks like a retired one, and the catalog has no trace of its services, so this uses the history.
func (f *findings) checkVanished(machine *state.Machine, members []gossip.Member) {
	left := map[string]bool{}
	for _, m := range absentees(members) {
		if m.Status == gossip.Left && time.Since(m.Since) < leftWindow {
			left[strings.ToLower(m.Name)] = true
		}
	}
	if len(left) == 0 {
		return
	}
	records, _ := machine.History().Since(machine.History().Oldest()) // at worst, checkAbsent's note remains
	lastNode := map[string]string{}
	for _, r := range records {
		for _, c := range r.Changes {
			if n, ok := c.After.(*catalog.Node); ok && c.Before == nil && left[strings.ToLower(n.Name)] { // it has returned in between
				maps.DeleteFunc(lastNode, func(_, node string) bool { return strings.EqualFold(node, n.Name) })
			}
			if s, ok := c.Before.(*catalog.Service); ok && c.After == nil {
				if n, _ := r.View.Catalog.Node(&catalog.NodeQuery{Name: s.Node}, nil); n == nil && left[strings.ToLower(s.Node)] {
					lastNode[s.Name] = s.Node
				} else {
					delete(lastNode, s.Name)
				}
			}
		}
	}
	for service, node := range lastNode {
		if !machine.View().Catalog.HasInstance(service, "") && f.sees(acl.Node, node) && f.sees(acl.Service, service) {
			f.add(api.Finding{Severity: warning, Check: checkService, Kind: kindServiceVanished, Node: node, Service: service, Command: hostDoctorCommand,
				Summary: fmt.Sprintf("Service %s has had no instance since the agent of %s left the cluster.", service, node),
				Fix:     "Find out why that agent has not returned. If it is retired, remove it with: " + prune(node)})
		}
	}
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
			f.add(api.Finding{Severity: warning, Check: checkMember, Kind: kindNodeFlaps, Node: node, Command: logCommand,
				Summary: fmt.Sprintf("Node %s has failed %d times in the last %v, so its network link is flapping or its agent keeps stopping.", node, count, flapWindow),
				Fix:     "Its log shows whether the agent has restarted or was paused. Otherwise repair its network."})
		}
	}
}

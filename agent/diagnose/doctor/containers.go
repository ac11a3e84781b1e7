package doctor

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/local/containers"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// These remedies replace the usual ones for an instance that was registered from a container's
// labels.
const (
	labelTokenFix  = "Create a token for the services of all labelled containers, set it as acl.tokens.config_file_service_registration, and reload the agent."
	labelBridgeFix = "Publish the container's port, run the agent on the host's network, and omit the label muster.network."
	labelFlapsFix  = "Repair the container or its HEALTHCHECK."
)

func containerFaults(problems []containers.Problem) (faults []Fault) {
	for _, p := range problems {
		k := kindDockerLabel
		if p.Engine {
			k = kindDocker
		}
		faults = append(faults, Fault{Kind: k.code, Detail: p.Text, Container: shorten(p.Container)})
	}
	return faults
}

// nameContainers returns a sentence that names some containers of a group's findings, or "" if
// there are none. The caller appends it to the group's title. The sentence gives no total, because
// agents may omit faults from their reports.
func (f *findings) nameContainers(g *group) string {
	var names []string
	for _, finding := range g.own {
		names = append(names, f.relations[finding].container)
	}
	names = first(distinct(names), maxNames)
	if len(names) == 0 {
		return ""
	}
	return " The containers include " + strings.Join(names, ", ") + "."
}

// engineGauge returns 1 if a request to the Docker engine has failed, and otherwise 0.
func engineGauge(problems []containers.Problem) float64 {
	if slices.ContainsFunc(problems, func(p containers.Problem) bool { return p.Engine }) {
		return 1
	}
	return 0
}

// reachFaults returns a fault for each instance from a container's labels whose address other
// members cannot reach.
func reachFaults(services []*catalog.Service, node netip.Addr, members []gossip.Member) (faults []Fault) {
	for _, s := range services {
		if containers.IsOutOfReach(s, node, slices.Values(members)) {
			detail := s.ID + " at " + s.Address
			faults = append(faults, Fault{Kind: kindContainer.code, Service: s.Name, Detail: detail, Labelled: true})
		}
	}
	return faults
}

// isLabelled reports whether an instance comes from a container's labels.
func isLabelled(state local.InstanceState) bool {
	return slices.ContainsFunc(state.Checks, func(c local.CheckDetail) bool { return c.Check.Type == check.Container })
}

// failedContainers returns the IDs of a node's instances whose container check is critical. Docker
// may have given the address of such a container to another container.
func failedContainers(t health.Table, node string) map[string]bool {
	failed := map[string]bool{}
	checks, _ := t.NodeChecks(&health.NodeChecks{Node: node}, nil)
	for _, c := range checks {
		if c.Type == check.Container && c.Status == health.Critical {
			failed[c.ServiceID] = true
		}
	}
	return failed
}

// labelFix returns the remedy for a fault of kind k in an instance that was registered from a
// container's labels.
func labelFix(k *kind) string {
	switch k {
	case kindServiceToken:
		return labelTokenFix
	case kindContainer:
		return labelBridgeFix
	case kindCheckFlaps:
		return labelFlapsFix
	}
	return k.fix
}

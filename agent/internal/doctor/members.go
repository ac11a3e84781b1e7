package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/version"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog/acl"
)

// checkMembers reports members that have failed or left, servers that could bootstrap a second
// cluster, and agents that run different versions.
func (f *findings) checkMembers(members []gossip.Member, tested paths) {
	f.checkAbsent(members, tested)
	f.checkBootstrap(members)
	byVersion := map[string][]string{}
	for _, m := range members {
		switch {
		case !f.sees(acl.Node, m.Name):
		case m.Status == gossip.Alive:
			v := cmp.Or(m.Tags[version.Tag], "0.3 or earlier")
			byVersion[v] = append(byVersion[v], m.Name)
		}
	}
	if len(byVersion) < 2 {
		return
	}
	var groups []string
	for _, v := range slices.SortedFunc(maps.Keys(byVersion), compareVersions) {
		groups = append(groups, v+" on "+nameList(byVersion[v]))
	}
	f.add(api.Finding{Kind: kindVersionsDiffer.code,
		Summary: "The agents run different versions: " + strings.Join(groups, "; ") + ".",
		Fix:     "Finish the upgrade, servers first: see " + upgradeProcedure + ". List the agents with their versions.", Command: "muster members -detailed"})
}

// compareVersions orders versions by their numbers, so that 0.10 follows 0.9.
func compareVersions(a, b string) int {
	numbers := func(v string) []int {
		n := make([]int, 3)
		_, _ = fmt.Sscanf(v, "%d.%d.%d", &n[0], &n[1], &n[2]) // missing numbers stay zero
		return n
	}
	return cmp.Or(slices.Compare(numbers(a), numbers(b)), cmp.Compare(a, b))
}

func (f *findings) checkBootstrap(members []gossip.Member) {
	servers := slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool { return !m.IsServer() || m.Status != gossip.Alive })
	for _, m := range servers {
		if len(servers) > 1 && m.Tags["bootstrap"] != "" && f.sees(acl.Node, m.Name) {
			f.add(api.Finding{Kind: kindBootstrap.code, Node: m.Name,
				Summary: fmt.Sprintf("Server %s has bootstrap = true or bootstrap_expect = 1, so it may start a second cluster if it loses its data.", m.Name),
				Fix:     "Remove bootstrap, set bootstrap_expect to the number of servers, and list the others in retry_join. " + oneAtATime, Command: restartCommand})
		}
	}
}

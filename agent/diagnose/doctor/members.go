package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/version"
)

// checkMembers reports members that have failed or left, servers that could bootstrap a second
// cluster, and agents that run different versions.
func (f *findings) checkMembers(members []gossip.Member, tested paths) {
	f.checkAbsent(members, tested)
	f.checkBootstrap(members)
	byVersion := map[string][]string{}
	for _, m := range members {
		if f.sees(acl.Node, m.Name) && m.Status == gossip.Alive {
			v := m.Tags[version.Tag]
			byVersion[v] = append(byVersion[v], m.Name)
		}
	}
	if len(byVersion) < 2 {
		return
	}
	var groups []string
	for _, v := range slices.SortedFunc(maps.Keys(byVersion), version.Compare) {
		groups = append(groups, v+" on "+nameList(byVersion[v]))
	}
	f.add(apitype.Finding{Kind: kindVersionsDiffer.code,
		Summary: "The agents run different versions: " + strings.Join(groups, "; ") + ".",
		Fix:     "Finish the upgrade, servers first: see " + upgradeProcedure + ". List the agents with their versions.", Command: "muster members -detailed"})
}

func (f *findings) checkBootstrap(members []gossip.Member) {
	servers := slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool { return !m.IsServer() || m.Status != gossip.Alive })
	for _, m := range servers {
		if len(servers) > 1 && m.Tags["bootstrap"] != "" && f.sees(acl.Node, m.Name) {
			f.add(apitype.Finding{Kind: kindBootstrap.code, Node: m.Name,
				Summary: fmt.Sprintf("Server %s has bootstrap = true or bootstrap_expect = 1, so it may start a second cluster if it loses its data.", m.Name),
				Fix:     "Remove bootstrap, set bootstrap_expect to the number of servers, and list the others in retry_join. " + oneAtATime, Command: restartCommand})
		}
	}
}

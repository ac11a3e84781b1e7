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

// checkMembers reports failed members and mixed versions.
func (f *findings) checkMembers(members []gossip.Member) {
	byVersion := map[string][]string{}
	for _, m := range members {
		switch {
		case !f.sees(acl.Node, m.Name):
		case m.Status == gossip.Alive:
			v := cmp.Or(m.Tags[version.Tag], "0.3 or earlier")
			byVersion[v] = append(byVersion[v], m.Name)
		case m.Status == gossip.Failed:
			f.add(api.Finding{Severity: api.SeverityWarning, Check: checkMember, Node: m.Name,
				Summary: fmt.Sprintf("Node %s at %s has failed.", m.Name, m.Addr),
				Fix:     "Restart its agent. If the host is gone for good, remove it with: muster force-leave " + operand(m.Name), Command: restartCommand})
		}
	}
	if len(byVersion) < 2 {
		return
	}
	var groups []string
	for _, v := range slices.Sorted(maps.Keys(byVersion)) {
		groups = append(groups, v+" on "+nameList(byVersion[v]))
	}
	f.add(api.Finding{Severity: api.SeverityWarning, Check: checkVersion,
		Summary: "The agents run different versions: " + strings.Join(groups, "; ") + ".",
		Fix:     "Finish the upgrade, servers first. List the agents with their versions.", Command: "muster members -detailed"})
}

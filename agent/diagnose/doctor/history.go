package doctor

import (
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
)

// checkFlapping reports the nodes that have failed at least minFlaps times within flapWindow. It
// reads the history of the state, because probes of such a node succeed between two failures.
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
			f.add(apitype.Finding{Kind: kindNodeFlaps.code, Node: node, Command: logCommand,
				Summary: fmt.Sprintf("Node %s has failed %d times in the last %v, so its network link is flapping or its agent keeps stopping.", node, count, flapWindow),
				Fix:     "Its log shows whether the agent has restarted or was paused. Otherwise repair its network."})
		}
	}
}

package doctor

import (
	"cmp"
	"slices"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/health"
)

// isDeliberate reports whether the group is only a warning that an intended setting can explain,
// such as a cluster with a single server.
func (g *group) isDeliberate() bool {
	return kinds[g.own[0].Kind].deliberate && g.worst().Severity != failure
}

// isUrgent reports whether the group must appear in the verdict, which is the summary of the
// cluster's health in "muster status" and the Web UI. Deliberate warnings do not appear. Neither do
// faults that the health overview also shows, because the verdict takes those from the overview,
// whose data is newer.
func (f *findings) isUrgent(g *group) bool {
	return !g.isDeliberate() && slices.ContainsFunc(g.own, func(finding apitype.Finding) bool { return !f.relations[finding].inOverview })
}

// liveness returns a node's serfHealth check from the catalog. It returns nil if the node has none,
// or if this is a client agent.
func (f *findings) liveness(node string) *health.Check {
	if f.view == nil {
		return nil
	}
	return f.view.Health.Check(node, health.SerfHealth)
}

func (f *findings) assess(groups []*group) *apitype.Assessment {
	a := &apitype.Assessment{AgeSeconds: int(f.age / time.Second), FailureTolerance: f.tolerance, Began: cmp.Or(f.began, time.Now().Add(-f.age)).UTC()}
	for _, g := range groups {
		if g.isDeliberate() {
			a.Warnings++
		}
	}
	return a
}

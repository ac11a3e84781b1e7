package doctor

import (
	"cmp"
	"slices"
	"time"

	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/health"
)

// isDeliberate reports whether a cause is only a warning that a deliberate setting can explain.
func (g *group) isDeliberate() bool {
	return kinds[g.own[0].Kind].deliberate && g.worst().Severity != failure
}

// isUrgent reports whether a cause is an entry of the verdict. The overview has newer evidence of those that it shows.
func (f *findings) isUrgent(g *group) bool {
	return !g.isDeliberate() && slices.ContainsFunc(g.own, func(finding api.Finding) bool { return !f.relations[finding].inOverview })
}

// liveness returns a node's gossip check in the catalog, or nil.
func (f *findings) liveness(node string) *health.Check {
	if f.view == nil {
		return nil
	}
	return f.view.Health.Check(node, health.SerfHealth)
}

func (f *findings) assess(groups []*group) *api.Assessment {
	a := &api.Assessment{AgeSeconds: int(f.age / time.Second), FailureTolerance: f.tolerance, Began: cmp.Or(f.began, time.Now().Add(-f.age)).UTC()}
	for _, g := range groups {
		if g.isDeliberate() {
			a.Warnings++
		}
	}
	return a
}

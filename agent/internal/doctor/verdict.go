package doctor

import (
	"slices"
	"time"

	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/health"
)

// urgentWarnings are the kinds of warnings that belong to the verdict: unhealthy servers, and lookups that fail or get
// wrong results now.
var urgentWarnings = []string{
	kindServerUnhealthy.code, kindServerSilent.code, kindNotJoined.code,
	kindHeld.code, kindLostToken.code, kindCacheStale.code, kindDNSBlind.code, kindDNSTokenDenied.code, kindSharedHidden.code, kindDomainsDiffer.code, kindInvalidAddress.code, "recursor", "wan",
	"client-denied", "client-limited", "client-rejected",
}

// isUrgent reports whether "muster status" and the Web UI add a cause to the overview.
func (f *findings) isUrgent(g *group) bool {
	return (g.worst().Severity == failure || slices.Contains(urgentWarnings, g.own[0].Kind)) && !f.isShown(g)
}

// isShown reports whether the overview or the failure tolerance shows all findings of a cause.
func (f *findings) isShown(g *group) bool {
	return !slices.ContainsFunc(g.own, func(finding api.Finding) bool {
		if finding.Kind == kindNodeFailed.code {
			return !f.isShownAsFailed(finding.Node)
		}
		return finding.Kind != kindQuorumAtRisk.code && !f.relations[finding].inOverview
	})
}

// isShownAsFailed reports whether the overview knows that a member has failed. Without a leader, it asks gossip.
func (f *findings) isShownAsFailed(node string) bool {
	if f.view == nil || f.leaderless {
		return f.leaderless
	}
	c := f.view.Health.Check(node, health.SerfHealth)
	return c != nil && c.Status == health.Critical
}

func (f *findings) verdict(groups []*group) *api.Assessment {
	v := &api.Assessment{AgeSeconds: int(f.age / time.Second), FailureTolerance: f.tolerance}
	for _, g := range groups {
		if !f.isUrgent(g) && !f.isShown(g) {
			v.Warnings++
		}
	}
	return v
}

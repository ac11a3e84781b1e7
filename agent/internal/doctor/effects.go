package doctor

import (
	"slices"

	"github.com/muster-sd/muster/api"
)

var diskEffects = []string{"disk-full", "unwritable", "compaction", kindServerStuck, kindServerUnhealthy, kindQuorumAtRisk, kindCacheFile, kindAuditLost}

// explanations lists the kinds of errors that explain other findings about the same node and service. Earlier ones take precedence.
var explanations = []struct {
	kind    string
	effects []string
}{
	{"data-gone", diskEffects},
	{"disk-full", diskEffects},
	{"unwritable", diskEffects},
	{kindDataMemory, nil}, // see relation.needsSpace
	{kindServerLink, []string{kindServerSilent, kindServerStuck, kindServerUnhealthy, kindQuorumAtRisk}},
	{"cert-files", []string{"config-invalid"}},
	{kindNoServer, []string{kindCacheStale}},
	{kindAgentToken, []string{kindRejected}},
	{"agent-token", []string{kindRejected}},
	{kindRejected, []string{"service-token", kindServiceMissing}},
}

// rootsOf returns for each finding the position of the one that explains it, or else its own.
func (f *findings) rootsOf(found []api.Finding) []int {
	type subject struct{ node, service string }
	var needSpace []int
	roots, about := make([]int, len(found)), map[subject][]int{}
	for i, finding := range found {
		s, r := subject{finding.Node, finding.Service}, f.relations[finding]
		if finding.Kind == kindQuorumAtRisk && len(r.effectOf) == 1 {
			s.node = r.effectOf[0]
		}
		if roots[i] = i; s.node != "" {
			about[s] = append(about[s], i)
		}
		if r.needsSpace {
			needSpace = append(needSpace, i)
		}
	}
	settled := make([]bool, len(found))
	for _, e := range explanations {
		for i, root := range found {
			if root.Kind != e.kind || root.Severity != failure || settled[i] {
				continue
			}
			settled[i] = true
			effects := slices.DeleteFunc(slices.Clone(about[subject{root.Node, root.Service}]), func(j int) bool { return !slices.Contains(e.effects, found[j].Kind) })
			if root.Kind == kindDataMemory || root.Kind == "disk-full" && root.Check == checkServer {
				effects = append(effects, needSpace...)
			}
			for _, j := range effects {
				if !settled[j] {
					roots[j], settled[j] = i, true
				}
			}
		}
	}
	return roots
}

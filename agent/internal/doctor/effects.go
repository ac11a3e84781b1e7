package doctor

import (
	"slices"

	"github.com/muster-sd/muster/api"
)

var diskEffects = []string{"disk-full", "unwritable", "compaction", kindServerStuck, kindServerUnhealthy, kindQuorumAtRisk, kindCacheFile, kindAuditLost}

// explanations lists the kinds of errors that explain other findings about the same service, or else the same node. Earlier ones take precedence.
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
	{kindNoServer, []string{kindCacheStale, kindServerLink}},
	{kindAgentToken, []string{kindRejected}},
	{"agent-token", []string{kindRejected}},
	{kindRejected, []string{"service-token", kindServiceMissing}},
}

// subject is what a finding is about. The instances of a service usually share a token, so they are one subject.
type subject struct{ node, service string }

func subjectOf(finding api.Finding) subject {
	if finding.Service != "" {
		return subject{service: finding.Service}
	}
	return subject{node: finding.Node}
}

// rootsOf returns for each finding the position of the one that explains it, or else its own.
func (f *findings) rootsOf(found []api.Finding) []int {
	var needSpace []int
	roots, about := make([]int, len(found)), map[subject][]int{}
	for i, finding := range found {
		s, r := subjectOf(finding), f.relations[finding]
		if finding.Kind == kindQuorumAtRisk && len(r.effectOf) == 1 {
			s.node = r.effectOf[0]
		}
		if roots[i] = i; s != (subject{}) {
			about[s] = append(about[s], i)
		}
		if r.needsSpace {
			needSpace = append(needSpace, i)
		}
	}
	settled := make([]bool, len(found))
	for _, e := range explanations {
		explained := map[subject]bool{}
		for i, root := range found {
			if root.Kind != e.kind || root.Severity != failure || settled[i] {
				continue
			}
			settled[i] = true
			if explained[subjectOf(root)] { // a service can have thousands of findings
				continue
			}
			explained[subjectOf(root)] = root.Service != ""
			effects := slices.DeleteFunc(slices.Clone(about[subjectOf(root)]), func(j int) bool { return !slices.Contains(e.effects, found[j].Kind) })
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

package doctor

import (
	"slices"

	"github.com/muster-sd/muster/api/apitype"
)

// subject is the node or the service that a finding is about. All instances of a service are one
// subject, because they usually share a token and therefore fail for the same reason.
type subject struct{ node, service string }

func (f *findings) subjectOf(finding apitype.Finding) subject {
	switch nodes := f.relations[finding].effectOf; {
	case finding.Service != "":
		return subject{service: finding.Service}
	case finding.Kind == kindQuorumAtRisk.code && len(nodes) == 1:
		return subject{node: nodes[0]}
	}
	return subject{node: finding.Node}
}

// rootsOf finds the root cause of each finding. Element i of the result is the index of the finding
// that ultimately explains found[i], or i itself if no other finding does.
func (f *findings) rootsOf(found []apitype.Finding) []int {
	type fault struct {
		*kind
		subject
	}
	firstError, full := map[fault]int{}, -1
	for i, finding := range slices.Backward(found) {
		if k, s := kinds[finding.Kind], f.subjectOf(finding); finding.Severity == failure && s != (subject{}) {
			firstError[fault{k, s}] = i
			if k == kindDataMemory || (k == kindDiskFull && finding.Check == checkServer) {
				full = i
			}
		}
	}
	var rootOf func(int) int
	rootOf = func(i int) int {
		if f.relations[found[i]].needsSpace && full >= 0 {
			return rootOf(full)
		}
		causes := kinds[found[i].Kind].explainedBy
		// A server's full disk is reported twice, by the examiner and by that server itself. Let
		// the first finding explain the second.
		if found[i].Kind == kindDiskFull.code {
			causes = append(slices.Clip(causes), kindDiskFull)
		}
		for _, k := range causes {
			if j, ok := firstError[fault{k, f.subjectOf(found[i])}]; ok && j != i {
				return rootOf(j)
			}
		}
		return i
	}
	roots := make([]int, len(found))
	for i := range found {
		roots[i] = rootOf(i)
	}
	return roots
}

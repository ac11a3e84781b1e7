package archive

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog/acl"
)

// plan describes the effect of restoring a snapshot of size bytes, or returns why its result would not fit
// into memory. Writes during the upload can still change the counts.
func (a *Archiver) plan(view *state.View, size int64, o api.RestoreOptions) (report api.RestoreReport, err error) {
	current := a.Replica.Machine.View()
	now := a.Replica.Now()
	report.UndoneTokens, report.UndoneTokenCount = tokensOnlyIn(current, view, now)
	report.RevivedTokens, report.RevivedTokenCount = tokensOnlyIn(view, current, now)
	if !o.DiscardRegistrations && a.supported(state.GenerationVersion) {
		var kept state.KeptRegistrations
		view, kept = view.Keeping(current)
		report.RegistrationsKept, report.Kept, report.Critical, report.Omitted = true, kept.Instances, kept.Critical, kept.Omitted
	}
	if a.supported(state.SpillVersion) {
		size = 0
	}
	return report, a.Replica.CheckRestore(view, size)
}

// supported reports whether all servers support a protocol version.
func (a *Archiver) supported(version int) bool {
	return a.RequireVersion == nil || a.RequireVersion(version) == nil
}

// tokensOnlyIn counts the unexpired tokens of a view whose secrets the other lacks, and returns some, those of agents first.
func tokensOnlyIn(view, other *state.View, now time.Time) (listed []api.UndoneToken, count int) {
	var agents, others []api.UndoneToken
	tokens, _ := view.ACL.Tokens(&acl.Tokens{}, nil)
	for _, t := range tokens {
		if same, _ := other.ACL.Token(&acl.TokenQuery{Secret: t.Secret}, nil); same != nil || t.Accessor == acl.AnonymousAccessor || t.Expired(now.UnixNano()) {
			continue
		}
		if described := describeToken(t); described.Node != "" {
			agents = append(agents, described)
		} else {
			others = append(others, described)
		}
	}
	all := slices.Concat(agents, others)
	return all[:min(len(all), maxReportedTokens)], len(all)
}

func describeToken(t *acl.Token) api.UndoneToken {
	out := api.UndoneToken{AccessorID: t.Accessor, Description: strings.ToValidUTF8(t.Description[:min(len(t.Description), maxDescriptionBytes)], "")}
	if nodes := t.Grants.NodeIdentities; len(nodes) > 0 {
		out.Node = nodes[0].Node
	}
	if services := t.Grants.ServiceIdentities; len(services) > 0 {
		out.Service = services[0].Service
	}
	return out
}

// decodeReport reads the leader's response to a restore. That of an earlier release is empty.
func decodeReport(body []byte) (report api.RestoreReport) {
	_ = json.Unmarshal(body, &report) // the restore has taken effect in any case
	return report
}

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

// plan reports what restoring view would change. size is the size of the snapshot file in bytes. It
// returns an error if the restored state would not fit into memory. Writes that arrive before the
// restore finishes can still change the counts.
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

// tokensOnlyIn finds the unexpired ACL tokens in view whose secrets are missing from other. It
// returns their total count, and lists up to maxReportedTokens of them, agent tokens first.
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

// decodeReport decodes the leader's response to a restore. A leader of an earlier release sends an
// empty response, which results in an empty report.
func decodeReport(body []byte) (report api.RestoreReport) {
	_ = json.Unmarshal(body, &report) // an unreadable report must not fail a completed restore
	return report
}

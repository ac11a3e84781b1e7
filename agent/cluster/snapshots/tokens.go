package snapshots

import (
	"slices"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/text/wording"
)

// planTokens returns the snapshot view with the ACL tokens that the restore must leave, and reports
// how those differ from the current tokens. Unless revive is true, it omits the tokens that this
// cluster has deleted. caller is the secret of the operator's token.
func (a *Manager) planTokens(view *state.View, caller string, revive bool, report *apitype.RestoreReport) *state.View {
	current, now := a.Replica.Machine.View(), a.Replica.Clock.Now().UnixNano()
	var edits state.TokenEdits
	if !revive {
		edits = view.PlanTokens(current, acl.Secret(caller), a.Servers.Datacenter, now)
	}
	view = view.WithTokenEdits(edits)
	report.UndoneTokens, report.UndoneTokenCount = listTokens(current.ACL.MissingFrom(view.ACL, now))
	report.RevivedTokens, report.RevivedTokenCount = listTokens(view.ACL.MissingFrom(current.ACL, now))
	report.OmittedTokens, report.OmittedTokenCount = listTokens(edits.Omitted)
	if edits.Kept != nil {
		addToken(&report.KeptTokens, &report.KeptTokenCount, edits.Kept)
	}
	return view
}

// reportLateDeletions adds the tokens to the report that were deleted while the snapshot was being
// uploaded, and that the restore has therefore omitted too. planned has the uploaded tokens.
func (a *Manager) reportLateDeletions(planned *acl.Table, report *apitype.RestoreReport) {
	for _, t := range planned.MissingFrom(a.Replica.Machine.View().ACL, a.Replica.Clock.Now().UnixNano()) {
		addToken(&report.OmittedTokens, &report.OmittedTokenCount, t)
	}
}

// listTokens describes up to maxReported of the tokens, agent tokens first, and returns their
// total count.
func listTokens(tokens []*acl.Token) (listed []apitype.UndoneToken, count int) {
	var agents, others []apitype.UndoneToken
	for _, t := range tokens {
		if described := describeToken(t); described.Node != "" {
			agents = append(agents, described)
		} else {
			others = append(others, described)
		}
	}
	all := slices.Concat(agents, others)
	return all[:min(len(all), maxReported)], len(all)
}

// addToken adds a token to a result of [listTokens].
func addToken(listed *[]apitype.UndoneToken, count *int, t *acl.Token) {
	if len(*listed) < maxReported {
		*listed = append(*listed, describeToken(t))
	}
	*count++
}

func describeToken(t *acl.Token) apitype.UndoneToken {
	out := apitype.UndoneToken{AccessorID: t.Accessor, Description: wording.ValidStart(t.Description, maxDescriptionBytes)}
	if nodes := t.Grants.NodeIdentities; len(nodes) > 0 {
		out.Node = nodes[0].Node
	}
	if services := t.Grants.ServiceIdentities; len(services) > 0 {
		out.Service = services[0].Service
	}
	return out
}

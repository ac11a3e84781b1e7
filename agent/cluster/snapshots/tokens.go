package snapshots

import (
	"context"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// planTokens returns the snapshot view with the ACL tokens that the restore must leave, and reports
// how those differ from the current tokens. Unless revive is true, it omits the tokens that this
// cluster has deleted. deleted must come from [state.Machine.DeletedTokens].
func (a *Manager) planTokens(view *state.View, deleted func(acl.Secret) bool, revive bool, report *apitype.RestoreReport) *state.View {
	current, now := a.Replica.Machine.View(), a.Replica.Now().UnixNano()
	var edits state.TokenEdits
	if !revive {
		view, edits = view.OmittingTokens(current, a.Replica.Node.CommandAt, deleted, a.Servers.Datacenter, now)
	}
	report.UndoneTokens, report.UndoneTokenCount = listTokens(current.ACL.MissingFrom(view.ACL, now))
	report.RevivedTokens, report.RevivedTokenCount = listTokens(view.ACL.MissingFrom(current.ACL, now))
	report.OmittedTokens, report.OmittedTokenCount = listTokens(edits.Omitted)
	report.KeptTokens, report.KeptTokenCount = listTokens(edits.Kept)
	return view
}

// repeatDeletions deletes the tokens again that a completed restore has revived, because they were
// deleted after [Manager.planTokens], while the snapshot was being written to the log. It adds
// those tokens to the report. caller is the operator's token, and planned is the function that
// planTokens got.
//
// The alternative would be to start the restore again, which might never end in a cluster whose
// applications log out all the time.
func (a *Manager) repeatDeletions(ctx context.Context, caller string, planned func(acl.Secret) bool, report *apitype.RestoreReport) {
	ctx = context.WithoutCancel(ctx) // the restore has taken effect, even if its caller is gone
	deleted := a.Replica.Machine.DeletedTokens()
	tokens, _ := a.Replica.Machine.View().ACL.Tokens(&acl.Tokens{}, nil)
	for _, t := range tokens {
		if !deleted(t.Secret) || planned(t.Secret) {
			continue
		}
		if !a.mayLockOut(t, caller) && a.Replica.ApplyOwn(ctx, mvcc.WriteOptions{}, &acl.DeleteToken{Accessor: t.Accessor}) == nil {
			addToken(&report.OmittedTokens, &report.OmittedTokenCount, t)
		} else {
			addToken(&report.RevivedTokens, &report.RevivedTokenCount, t)
		}
	}
}

// mayLockOut reports whether deleting t could leave the operator, whose token has the secret
// caller, without a management token.
func (a *Manager) mayLockOut(t *acl.Token, caller string) bool {
	if !a.Replica.Machine.View().ACL.Manages(t, a.Servers.Datacenter) {
		return false
	}
	return t.Secret.Equal(acl.Secret(caller)) || a.Replica.MayReplace(caller) != nil
}

// listTokens describes up to maxReportedTokens of the tokens, agent tokens first, and returns their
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
	return all[:min(len(all), maxReportedTokens)], len(all)
}

// addToken adds a token to a result of [listTokens].
func addToken(listed *[]apitype.UndoneToken, count *int, t *acl.Token) {
	if len(*listed) < maxReportedTokens {
		*listed = append(*listed, describeToken(t))
	}
	*count++
}

func describeToken(t *acl.Token) apitype.UndoneToken {
	out := apitype.UndoneToken{AccessorID: t.Accessor, Description: strings.ToValidUTF8(t.Description[:min(len(t.Description), maxDescriptionBytes)], "")}
	if nodes := t.Grants.NodeIdentities; len(nodes) > 0 {
		out.Node = nodes[0].Node
	}
	if services := t.Grants.ServiceIdentities; len(services) > 0 {
		out.Service = services[0].Service
	}
	return out
}

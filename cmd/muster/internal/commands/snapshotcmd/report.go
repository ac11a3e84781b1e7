package snapshotcmd

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
)

// restoreReport is the response to PUT /v1/snapshot?report.
type restoreReport struct {
	RegistrationsKept                   bool
	Kept, Critical, Omitted             int
	UndoneTokenCount                    int
	UndoneTokens                        []undoneToken
	RevivedTokenCount                   int
	RevivedTokens                       []undoneToken
	OmittedTokenCount                   int
	OmittedTokens                       []undoneToken
	KeptTokenCount                      int
	KeptPolicyCount, OmittedPolicyCount int
	KeptPolicies, OmittedPolicies       []string
	KeptTokens                          []undoneToken
}

type undoneToken struct{ AccessorID, Description, Node, Service string }

// restoreTransport is an HTTP transport that adds Muster's query parameters to a restore request,
// and decodes the report in the response. The Consul API client can do neither.
type restoreTransport struct {
	http.RoundTripper
	discardStores, discardRegistrations, reviveTokens bool
	// report is the decoded response. It stays nil if the agent is a Consul agent, which sends no
	// report.
	report *restoreReport
}

func (t *restoreTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodPut {
		return t.RoundTripper.RoundTrip(r)
	}
	r = r.Clone(r.Context())
	query := r.URL.Query()
	query.Set("report", "true")
	t.addOptions(query)
	r.URL.RawQuery = query.Encode()
	response, err := t.RoundTripper.RoundTrip(r)
	if err == nil && response.StatusCode == http.StatusOK {
		// Ignore a decoding error, because the restore has succeeded even if its report is
		// unreadable.
		_ = json.NewDecoder(io.LimitReader(response.Body, maxReportBytes)).Decode(&t.report)
	}
	return response, err
}

func (t *restoreTransport) addOptions(query url.Values) {
	if t.discardStores {
		query.Set("discard-stores", "true")
	}
	if t.discardRegistrations {
		query.Set("discard-registrations", "true")
	}
	if t.reviveTokens {
		query.Set("revive-tokens", "true")
	}
}

// printReport prints which instances and policies the restore kept, and what it did to the ACL tokens that
// have changed since the snapshot.
func (t *restoreTransport) printReport(w io.Writer) {
	r := t.report
	if r == nil {
		return
	}
	count := func(what string, n int) {
		if n > 0 {
			fmt.Fprintf(w, "%s: %d\n", what, n)
		}
	}
	count("Current instances kept", r.Kept)
	count("Deregistered instances restored with critical checks", r.Critical)
	count("Deregistered instances not restored", r.Omitted)
	policies := func(what string, n int, services []string) {
		count(what, n)
		for _, service := range services {
			fmt.Fprintf(w, "  %s\n", printable(service))
		}
		count("  not listed", n-len(services))
	}
	policies("Current traffic policies kept", r.KeptPolicyCount, r.KeptPolicies)
	policies("Deleted traffic policies not restored", r.OmittedPolicyCount, r.OmittedPolicies)
	list := func(what string, n int, tokens []undoneToken) {
		count(what, n)
		for _, token := range tokens {
			fmt.Fprintf(w, "  %s %q%s\n", printable(token.AccessorID), token.Description, identityOf(token))
		}
		count("  not listed", n-len(tokens))
	}
	list("ACL tokens undone", r.UndoneTokenCount, r.UndoneTokens)
	if r.UndoneTokenCount > 0 && r.Kept > 0 {
		fmt.Fprintln(w, "An instance whose token was undone stays listed until its first critical check. If its agent's token\n"+
			`was undone too, it stays listed even then. Run "muster doctor" to find both, and replace their tokens.`)
	}
	list("ACL tokens revived", r.RevivedTokenCount, r.RevivedTokens)
	if r.RevivedTokenCount > 0 {
		fmt.Fprintln(w, `A revived token is valid again. After the restore, remove those that were revoked with "muster acl token delete".`)
	}
	if r.OmittedTokenCount > 0 {
		list("Deleted ACL tokens not restored", r.OmittedTokenCount, r.OmittedTokens)
		fmt.Fprintln(w, "These tokens were deleted after the snapshot. To make them valid again, restore with -revive-tokens.")
	}
	list("Current management tokens kept", r.KeptTokenCount, r.KeptTokens)
	if r.KeptTokenCount > 0 {
		fmt.Fprintln(w, "Your token stays valid, because a management token of the snapshot is not restored.")
	}
}

func identityOf(t undoneToken) string {
	switch {
	case t.Node != "":
		return " (agent of node " + printable(t.Node) + ")"
	case t.Service != "":
		return " (service " + printable(t.Service) + ")"
	}
	return ""
}

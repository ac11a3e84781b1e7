package rights

import (
	"crypto/sha256"
	"fmt"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
)

// sharesFiltered reports whether callers with the same ACL rules may share one cached, filtered
// result of q. A query may be listed here only if its result is a slice or a pointer. The filtered
// result must also depend only on the caller's rules, and on rows whose changes raise the query's
// index.
func sharesFiltered(q any) bool {
	switch q.(type) {
	case *catalog.Nodes, *catalog.NodeServices, *catalog.Instances, *catalog.Services, *catalog.Coordinates,
		*health.ServiceQuery, *health.ServiceChecks, *health.NodeChecks, *health.StateChecks, *health.SummaryQuery, *overview.Query:
		return true
	}
	return false
}

// Visibility returns a hash of the ACL rules that apply to a token. Tokens with the same rules have
// the same hash, even if their policies have different names.
func Visibility(a *acl.Asker) string {
	granted, sum := a.Granted(), sha256.New()
	fmt.Fprintln(sum, granted.Open, granted.Management)
	for _, g := range granted.Grants {
		fmt.Fprintln(sum, len(g.Rules), g.Rules)
	}
	return string(sum.Sum(nil))
}

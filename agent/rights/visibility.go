package rights

import (
	"crypto/sha256"
	"fmt"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
)

// sharesFiltered reports whether callers with the same rules may share the filtered result of q. It must be a slice
// or a pointer, and depend only on the rules and on rows that its index covers.
func sharesFiltered(q any) bool {
	switch q.(type) {
	case *catalog.Nodes, *catalog.NodeServices, *catalog.Instances, *catalog.Services, *catalog.Coordinates,
		*health.ServiceQuery, *health.ServiceChecks, *health.NodeChecks, *health.StateChecks, *health.SummaryQuery, *overview.Query:
		return true
	}
	return false
}

// Visibility returns a hash of the rules of a token. It does not depend on the token, or on the names of its policies.
func Visibility(a *acl.Asker) string {
	granted, sum := a.Granted(), sha256.New()
	fmt.Fprintln(sum, granted.Open, granted.Management)
	for _, g := range granted.Grants {
		fmt.Fprintln(sum, len(g.Rules), g.Rules)
	}
	return string(sum.Sum(nil))
}

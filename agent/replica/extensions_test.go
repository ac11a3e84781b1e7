package replica

import "github.com/muster-sd/muster/agent/rights"

// The store finds these interfaces by type assertions. Without resultFilter, it would return the
// results of commands without filtering them by ACLs.
var (
	_ resultFilter = (*rights.Rights)(nil)
	_ authorizer   = (*rights.Rights)(nil)
)

package state

import (
	"cmp"
	"strings"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Growth is the kind of data that a command adds. Full servers refuse higher values first.
type Growth int

const (
	// NoGrowth is never refused. It includes what takes instances out of service or restricts access.
	NoGrowth Growth = iota
	// DiscoveryGrowth adds to [View.DiscoveryBytes].
	DiscoveryGrowth
	// ApplicationGrowth adds KV, etcd or ZooKeeper data.
	ApplicationGrowth
)

// MayGrow reports whether a command can add data to some view.
func MayGrow(cmd any) bool {
	spec := schema.commands.of(cmd)
	return spec != nil && !spec.noRateLimit && (spec.grows == nil || spec.grows(cmd)) // renewals have no rate limit
}

// Grows reports whether [View.Growth] is more than [NoGrowth].
func (v *View) Grows(cmd any) bool { return v.Growth(cmd) != NoGrowth }

// Growth returns what a client's command adds to v. That can take as long as applying it.
func (v *View) Growth(cmd any) Growth {
	spec := schema.commands.of(cmd)
	switch {
	case !MayGrow(cmd):
		return NoGrowth
	case spec.grows != nil && spec.store >= kvStore:
		return ApplicationGrowth
	case spec.grows != nil:
		return DiscoveryGrowth
	}
	tx := v.begin(newRowEncoder(), v.Index+1, v.At)
	if result := spec.execute(tx, cmd); result.Refused() {
		return NoGrowth
	}
	added, newChecks := tx.memory, map[[2]string]int{}
	for _, c := range tx.journal.Changes() {
		added.bytes[rowSpecOf(cmp.Or(c.After, c.Before)).store] -= int64(v.exemptBytes(c, newChecks))
	}
	switch {
	case added.application() > growthSlack:
		return ApplicationGrowth
	case added.discovery() > growthSlack:
		return DiscoveryGrowth
	}
	return NoGrowth
}

// exemptBytes returns how much a change may add although the servers are full. newChecks counts the
// command's new checks by node and instance.
func (v *View) exemptBytes(c mvcc.Change, newChecks map[[2]string]int) int {
	growth := max(rowBytes(c.After)-rowBytes(c.Before), 0)
	switch after := c.After.(type) {
	case *health.Check:
		owner := [2]string{after.Node, after.ServiceID}
		if c.Before == nil && after.ID != health.NodeMaintenance && after.ID != health.ServiceMaintenancePrefix+after.ServiceID {
			newChecks[owner]++
			if v.Health.CountChecks(after.Node, after.ServiceID)+newChecks[owner] > freeChecks {
				return 0
			}
		}
		return min(growth, checkSlack+AnswerSize(after.ServiceTags))
	case *shared.Replacement: // an instance must be able to change its address
		return growth
	case *shared.Check: // its health.Check decides whether a new one is exempt
		return min(growth, checkSlack)
	case *health.Mark: // created with a service's first check
		return growth
	case *kv.Mark: // replaces a tombstone
		return growth
	case *acl.Policy, *acl.Role, *acl.Token, *acl.AuthMethod, *acl.BindingRule:
		if c.Before != nil { // the longer version may be the stricter one
			return growth
		}
	case *kv.Entry:
		if before, ok := c.Before.(*kv.Entry); ok && len(after.Value) <= len(before.Value) { // a lock or TTL
			return growth
		}
	}
	return 0
}

// ShortenOutputs truncates the outputs of a command's checks, so that full servers can accept their
// results. It reports whether that changed the command.
func ShortenOutputs(cmd any) (changed bool) {
	shorten := func(output *string) {
		if len(*output) > fullOutputBytes {
			*output, changed = strings.ToValidUTF8((*output)[:fullOutputBytes], ""), true
		}
	}
	switch c := cmd.(type) {
	case *health.Register:
		for i := range c.Checks {
			shorten(&c.Checks[i].Output)
		}
	case *health.Transaction:
		for _, op := range c.Ops {
			if op.Check != nil {
				shorten(&op.Check.Check.Output)
			}
		}
	case *shared.Report:
		shorten(&c.Output)
	case *shared.Results:
		for i := range c.Results {
			shorten(&c.Results[i].Output)
		}
	}
	return changed
}

// never is the grows function of a command that must work when the servers are full.
func never[C any](*C) bool { return false }

package state

import (
	"cmp"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/wording"
	"github.com/muster-sd/muster/kv"
)

// Growth classifies the data that a command adds. As their memory fills up, servers refuse commands
// with a higher Growth first.
type Growth int

const (
	// NoGrowth is for commands that are never refused for lack of memory. They include commands
	// that take instances out of service or restrict access.
	NoGrowth Growth = iota
	// DiscoveryGrowth is for commands that add catalog, session or ACL data; see
	// [View.DiscoveryBytes].
	DiscoveryGrowth
	// ApplicationGrowth is for commands that add KV, etcd or ZooKeeper data.
	ApplicationGrowth
)

// MayGrow reports whether cmd could add data, without looking at the state. If it returns false,
// [View.Growth] is [NoGrowth] for every view.
func MayGrow(cmd any) bool {
	spec := schema.commands.of(cmd)
	// Commands that are exempt from the rate limit, such as renewals, are never refused for lack of
	// memory either.
	return spec != nil && !spec.noRateLimit && (spec.grows == nil || spec.grows(cmd))
}

// Growth returns the class of data that a client's command would add to v. It may do a dry run,
// which takes as long as applying the command.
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

// exemptBytes returns how many of the bytes that the change c adds are accepted even when the
// servers' memory is full. It updates newChecks, which counts the checks that the command has added
// so far, by node and instance.
func (v *View) exemptBytes(c mvcc.Change, newChecks map[[2]string]int) int {
	if c.After == nil {
		return 0
	}
	growth := rowBytes(c.After)
	if c.Before != nil {
		growth = max(growth-rowBytes(c.Before), 0)
	}
	switch after := c.After.(type) {
	case *health.Check:
		owner := [2]string{after.Node, after.ServiceID}
		if c.Before == nil && after.ID != health.NodeMaintenance && after.ID != health.ServiceMaintenancePrefix+after.ServiceID {
			newChecks[owner]++
			if v.Health.CountChecks(after.Node, after.ServiceID)+newChecks[owner] > freeChecks {
				return 0
			}
		}
		return min(growth, checkSlack+QueryResultSize(after.ServiceTags))
	case *shared.Replacement: // an instance must be able to change its address
		return growth
	case *shared.Check: // the health.Check case limits the number of new checks
		return min(growth, checkSlack)
	case *health.LastModified: // created with a service's first check
		return growth
	case *kv.LastModified: // replaces a tombstone
		return growth
	case *acl.Policy, *acl.Role, *acl.Token, *acl.AuthMethod, *acl.BindingRule:
		if c.Before != nil { // a longer version may restrict access further
			return growth
		}
	case *kv.Entry:
		if before, ok := c.Before.(*kv.Entry); ok && len(after.Value) <= len(before.Value) { // only a lock or a TTL was added
			return growth
		}
	}
	return 0
}

// ShortenOutputs truncates the check outputs in cmd, so that servers whose memory is full can still
// accept the check results. It reports whether it modified the command.
func ShortenOutputs(cmd any) (changed bool) {
	if c := schema.commands.of(cmd); c != nil && c.outputs != nil {
		c.outputs(cmd, func(output *string) {
			if len(*output) > fullOutputBytes {
				*output, changed = wording.ValidStart(*output, fullOutputBytes), true
			}
		})
	}
	return changed
}

// never is the value of command.grows for a command that must work even when the servers' memory is
// full.
func never[C any](*C) bool { return false }

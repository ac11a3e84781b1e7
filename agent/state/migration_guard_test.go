package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
	"github.com/muster-sd/muster/kv"
)

// The migration's Guard must cover every command that is not listed here. A command that it
// overlooked could change an object that Consul still owns.
func TestGuardCoversEveryCommand(t *testing.T) {
	unguarded := strings.Fields(
		// These commands change data that Consul does not have, or that the migration merges node
		// by node.
		"bridge. catalog. etcd. migration. session. shared. state. znode. health.Register health.SetTrafficPolicy health.DeleteTrafficPolicy health.SetDrain health.DeleteDrain " +
			// These commands only create new objects.
			"acl.Bootstrap acl.Install acl.Login prepared.Create " +
			// Only the leader proposes these, or they change nothing.
			"acl.DeleteExpired acl.Replicate acl.DescribeReplication acl.SyncReplication acl.ResetReplication kv.Reap kv.Expire kv.EndDelays")
	txn := migration.NewTable().Txn(nil)
	txn.SetStatus(migration.Status{Phase: migration.Copying})
	for _, kind := range []migration.Kind{migration.Policy, migration.Role, migration.Token, migration.AuthMethod, migration.BindingRule, migration.Query} {
		txn.Load(nil, &migration.Object{Kind: kind}) // the commands below have empty IDs
	}
	table := txn.Commit()
	for _, cmd := range Commands() {
		if c, ok := cmd.(*health.Transaction); ok {
			c.Ops = []health.TxnOp{{KV: &kv.TxnOp{Verb: "set"}}}
		}
		name := strings.TrimPrefix(fmt.Sprintf("%T", cmd), "*")
		exempt := slices.Contains(unguarded, name) || slices.Contains(unguarded, name[:strings.Index(name, ".")+1])
		if guarded := table.Guard(cmd) != nil; guarded == exempt {
			t.Errorf("%s: guarded is %t; handle it in Guard, or list it here", name, guarded)
		}
	}
}

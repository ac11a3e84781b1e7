package archive

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/mvcc"
)

// discardSuffix follows the upload's name in a restore RPC that may erase stores.
const discardSuffix = " discard-stores"

// RestoreDiscardingStores is [Archiver.Restore], but also accepts a snapshot that would erase the
// etcd or ZooKeeper store.
func (a *Archiver) RestoreDiscardingStores(ctx context.Context, dc string, r io.Reader) error {
	return a.restoreStream(ctx, dc, r, true)
}

// admitStores rejects a restore that some server could not load, or that would erase a store
// without the caller's consent.
func (a *Archiver) admitStores(view *state.View, discard bool) error {
	if view.UsesStores() && a.RequireVersion != nil {
		if err := a.RequireVersion(state.StoresVersion); err != nil {
			return &mvcc.Error{Code: mvcc.CodeOf(err), Text: "cannot restore a snapshot with etcd or ZooKeeper data: " + err.Error()}
		}
	}
	if policies, _ := view.Health.TrafficPolicies(nil); len(policies) > 0 && a.RequireVersion != nil {
		if err := a.RequireVersion(state.TrafficVersion); err != nil {
			return &mvcc.Error{Code: mvcc.CodeOf(err), Text: "cannot restore a snapshot with traffic policies: " + err.Error()}
		}
	}
	if view.Migration.InUse() && a.RequireVersion != nil {
		if err := a.RequireVersion(state.MigrationVersion); err != nil {
			return &mvcc.Error{Code: mvcc.CodeOf(err), Text: "cannot restore a snapshot of a cluster that was migrated from Consul: " + err.Error()}
		}
	}
	if missing := view.MissingStores(a.Replica.Machine.View()); len(missing) > 0 && !discard {
		return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(
			"the restore would erase all %s data, because the snapshot has none; to restore it anyway, use -discard-stores (?discard-stores in the HTTP API)",
			strings.Join(missing, " and "))}
	}
	return nil
}

package leader

import (
	"context"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
)

// recordProtocol stores [state.BaseVersion] in the state as soon as all servers are known to
// support it. After that, all commands of that version are accepted even while some server is
// absent and its version is unknown.
func (d *Deps) recordProtocol(ctx context.Context) error {
	if d.Machine.View().Protocol() >= state.BaseVersion || !d.Versions.MayPropose(state.BaseVersion) {
		return nil
	}
	err := d.Apply(ctx, &state.RecordProtocol{Version: state.BaseVersion})
	if mvcc.CodeOf(err) == mvcc.NotUpgraded { // an absent server may be older
		return nil
	}
	return err
}

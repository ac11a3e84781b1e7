package leader

import (
	"context"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/mvcc"
)

// recordProtocol stores this release's protocol version in the state as soon as all servers are
// known to support it. After that, all commands of this version are accepted even while some server
// is absent and its version is unknown.
func (d *Deps) recordProtocol(ctx context.Context) error {
	if d.MayPropose == nil || d.View().Protocol() >= state.ProtocolVersion || !d.MayPropose(state.ProtocolVersion) {
		return nil
	}
	err := d.Apply(ctx, &state.RecordProtocol{Version: state.ProtocolVersion})
	if mvcc.CodeOf(err) == mvcc.NotUpgraded { // an absent server may be older
		return nil
	}
	return err
}

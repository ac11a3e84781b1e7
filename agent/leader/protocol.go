package leader

import (
	"context"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/mvcc"
)

// recordProtocol stores this release's protocol version as soon as all servers are known to support
// it. From then on, any quorum accepts all commands, whichever servers are absent.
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

package agent

import (
	"context"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// logDrain logs a message if an operator has drained this agent's node, that is, taken its
// instances out of service. It retries until a server responds, and then returns.
func (a *Agent) logDrain(ctx context.Context) error {
	for failures := 0; backoff.Sleep(ctx, backoff.After(failures, time.Second, time.Minute)); failures++ {
		if (!a.config.Server && len(a.forward.Servers.List()) == 0) || (a.config.Server && a.replica.Ready() != nil) {
			continue
		}
		drains, _, err := apitype.Read[[]health.DrainStatus](ctx, a.store, mvcc.ReadOptions{Token: a.access.tokens.Agent(), Mode: mvcc.Stale}, &health.Drains{})
		for _, s := range drains {
			if d := s.Drain; d.Target.ServiceID == "" && catalog.SameName(d.Target.Node, a.config.NodeName) {
				a.logger.Info("this node is drained; its instances get no traffic until muster undrain ends the drain",
					"node", d.Target.Node, "since", time.UnixMilli(d.At).UTC(), "reason", d.Reason)
			}
		}
		if err == nil || mvcc.CodeOf(err) == mvcc.Denied {
			break
		}
	}
	return nil
}

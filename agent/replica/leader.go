package replica

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/mvcc"
)

// WaitLeader waits until this server is the leader, or knows which other server is.
func (s *Store) WaitLeader(ctx context.Context) error {
	if s.Node.Leading() {
		return nil
	}
	if _, err := s.LivingLeader(); err != nil {
		attempt.EndGrace(ctx)
	}
	if err := s.Node.WaitLeader(ctx); err != nil {
		return Error(err)
	}
	return nil
}

// LivingLeader returns the node ID of the leader if the leader is another server and has been in
// contact very recently. Otherwise it returns a "No cluster leader" error. A command that was sent
// to an unresponsive leader could have an outcome that is never known.
func (s *Store) LivingLeader() (string, error) {
	id, ok := s.Node.Leader()
	if !ok || id == s.ID || s.Leader == nil || s.Node.LastContact() > s.Node.Silence() {
		return "", &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	}
	return id, nil
}

// WhileLeads returns a context that is canceled, with the cause [rpc.ErrDeposed], a grace period
// after the server id has ceased to be the known leader. The grace period is useful because a
// leader that transfers leadership still responds to the requests that it has received.
func (s *Store) WhileLeads(ctx context.Context, id string, grace time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for {
			changed := s.Node.Changed()
			if now, ok := s.Node.Leader(); !ok || now != id {
				break
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
		timer := time.NewTimer(grace)
		defer timer.Stop()
		select {
		case <-timer.C:
			cancel(rpc.ErrDeposed)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}

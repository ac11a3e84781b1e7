package replica

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/internal/attempt"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/kv/mvcc"
)

// WaitLeader waits until this server leads, or another one is known to.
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

// LivingLeader returns the ID of the leader if that is another server, and if it was
// heard of just now: what became of a command at a silent one might never be known.
func (s *Store) LivingLeader() (string, error) {
	id, ok := s.Node.Leader()
	if !ok || id == s.ID || s.Leader == nil || s.Node.LastContact() > s.Node.Silence() {
		return "", &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	}
	return id, nil
}

// WhileLeads returns a context that ends with the cause [rpc.ErrDeposed] once a server has not been
// the known leader for the grace period. A leader that transfers leadership still responds to the
// requests that it has received.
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

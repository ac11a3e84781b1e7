package sharednode

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// moveFailure records why a registration could not be moved from the server's own node to the
// shared node, and when that was last tried.
type moveFailure struct {
	reason string
	tried  time.Time
}

// errUnsynced postpones the move of a registration to the next pass, because the registration has
// not reached the catalog yet.
var errUnsynced = errors.New("it is not in the catalog yet")

// moveAll moves the instances that were registered with this server through the HTTP API from its
// own node to the shared node. It keeps doing so until ctx is done.
func (m *Member) moveAll(ctx context.Context, node string) {
	defer m.setUnmoved(nil)
	var stayed map[string]moveFailure
	for pause := gatherTime; backoff.Sleep(ctx, pause); pause = heartbeatInterval {
		m.finishMoves(ctx)
		if m.view().Shared.Member(node, m.cfg.Self.ID).ID != "" {
			stayed = m.movePass(ctx, node, stayed)
			m.setUnmoved(stayed)
		}
	}
}

func (m *Member) setUnmoved(stayed map[string]moveFailure) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unmoved = stayed
}

// movePass tries to move each registration to the shared node, and returns the registrations that
// remain rejected, by service ID. The parameter before holds the result of the previous call. A
// registration that was rejected less than moveRetry ago is not tried again, and stays in the
// result.
func (m *Member) movePass(ctx context.Context, node string, before map[string]moveFailure) map[string]moveFailure {
	stayed := map[string]moveFailure{}
	for id, aliased := range m.cfg.Own.ClientServices() {
		if time.Since(before[id].tried) < moveRetry {
			stayed[id] = before[id]
			continue
		}
		if _, _, err := m.cfg.Replica.View(ctx, mvcc.ReadOptions{}); err != nil {
			return before
		}
		switch err := m.move(ctx, node, id, aliased); mvcc.CodeOf(err) {
		case mvcc.Invalid, mvcc.Conflict, mvcc.Denied, mvcc.TooLarge, mvcc.DiskFull, mvcc.NotUpgraded:
			stayed[id] = moveFailure{err.Error(), time.Now()}
			if mvcc.CodeOf(err) == mvcc.Denied { // the error's own text would identify the token
				stayed[id] = moveFailure{"its token is invalid or lacks service:write", time.Now()}
			}
			if before[id].reason == "" {
				m.cfg.Logger.Warn("cannot move a registration to the shared node; keeping it on this server's own node", "service", id, "reason", err)
			}
		}
	}
	return stayed
}

// move moves one registration to the shared node, together with the current results of its checks.
// The parameter aliased is true if an alias check refers to the instance, which prevents the move.
func (m *Member) move(ctx context.Context, node, id string, aliased bool) error {
	unlock, err := m.locks.lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	own := m.cfg.Own.ClientService(id)
	switch {
	case own == nil || ctx.Err() != nil:
		return nil
	case aliased:
		return registration.Invalid("an alias check refers to it")
	case own.Bound != "":
		return registration.Invalid("%s", own.Bound)
	case m.hiddenFromDNS(node):
		return registration.Invalid("the DNS token lacks node:read on %q", node)
	case m.view().Catalog.Instance(m.cfg.Self.Name, id) == nil:
		return errUnsynced
	}
	if err := m.validateService(node, &own.Registration); err != nil {
		return err
	}
	cmd := &shared.Move{From: m.cfg.Self, Register: shared.Register{Node: node, ServiceID: id, Service: &own.Service}}
	for i, row := range own.States {
		hasResult := row.Status != health.Critical || (row.Output != "" && row.Output != check.ExpiredOutput(row.Output))
		cmd.Register.Checks = append(cmd.Register.Checks, shared.NewCheck{Row: *row, Definition: registration.Stored(&own.Checks[i]), HasResult: hasResult})
	}
	// Try the command on the local state first, so that a move that cannot succeed fails without
	// waiting for a leader. This function holds the instance's lock, so such a wait would also
	// block the instance's TTL updates.
	if result, _ := m.view().DryRun(cmd); result.Err != nil {
		return result.Err
	}
	if err := m.write(ctx, own.Token, cmd); err != nil {
		return err
	}
	m.cfg.Logger.Info("moved a registration to the shared node", "service", id, "node", node)
	return m.finishMove(ctx, id)
}

// finishMoves completes the moves that a crash or a lost response has interrupted.
func (m *Member) finishMoves(ctx context.Context) {
	if len(m.view().Shared.Receipts(m.cfg.Self.ID)) == 0 {
		return
	}
	// Read the records of unfinished moves (receipts) again from an up-to-date state. While a
	// server replays its Raft log, its state contains receipts of moves that were finished long
	// ago.
	v, _, err := m.cfg.Replica.View(ctx, mvcc.ReadOptions{})
	if err != nil {
		return
	}
	for _, r := range v.Shared.Receipts(m.cfg.Self.ID) {
		if err := m.finishMove(ctx, r.ServiceID); err != nil && ctx.Err() == nil {
			m.cfg.Logger.Warn("cannot finish moving a registration, will retry", "service", r.ServiceID, "error", err)
		}
	}
}

// finishMove deletes this server's local copy of a registration that has moved to the shared node.
// It then drops the receipt, which is the row in the replicated state that records the unfinished
// move.
func (m *Member) finishMove(ctx context.Context, id string) error {
	if m.cfg.Own.ClientService(id) != nil {
		if err := m.cfg.Own.RemoveService(ctx, mvcc.WriteOptions{Origin: m.origin()}, id); err != nil {
			return fmt.Errorf("cannot delete the local copy: %w", err)
		}
	}
	return m.write(ctx, "", &shared.DropReceipt{ServerID: m.cfg.Self.ID, ServiceID: id})
}

package operator

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/version"
)

// Stable log phrases. Operators search logs for them, so they must not change.
const (
	PhraseDiffers = "This server's state is not what the others have: it answers nothing until it has taken the leader's over"
	PhraseGoesOn  = "No other server has a state that could be taken over: this one goes on with its own. Compare it with your newest snapshot, and restore that if something is missing"
)

// repairer replaces this server's state with the leader's when it has diverged from the other
// servers. It replaces the in-memory view, and then the state on disk by taking a new snapshot. The
// Raft log, term and vote are preserved.
type repairer struct {
	mismatch func() *state.Mismatch
	accept   func(*state.Mismatch) bool
	alone    func() bool
	adopt    func(ctx context.Context, held bool) error
	save     func(context.Context) error
	stepDown func(context.Context) error
	keep     func()       // saves the diverged state for the operator
	rebuild  func() error // replaces the state from this server's own snapshot and log
	log      *slog.Logger

	logged        *state.Mismatch // the last mismatch logged
	behind        bool            // whether the last fetched state was outdated on arrival
	unsaved       bool            // whether the fetched state has yet to be saved to disk
	nextSave      time.Time       // earliest next attempt to save; pause is its backoff
	pause         time.Duration
	lastFailure   string // the last failure that was logged
	lastFailureAt time.Time
}

// RepairState replaces this server's state with the leader's whenever it is found to have diverged.
// It also looks for rows that are corrupt in memory. It runs until ctx is done.
func (s *Server) RepairState(ctx context.Context) error {
	r := &repairer{
		mismatch: s.Replica.Machine.Mismatch, accept: s.Replica.Machine.Accept, alone: s.alone, adopt: s.adopt, save: s.renewSnapshots,
		stepDown: s.stepDown, keep: s.keepDiverged, rebuild: func() error { return s.Replica.Machine.Rebuild(s.Replica.Node.Replay) }, log: s.Logger,
	}
	verified := time.Now()
	return every(ctx, repairInterval, func(ctx context.Context) {
		if time.Since(verified) >= verifyInterval {
			s.Replica.Machine.Verify()
			verified = time.Now()
		}
		r.step(ctx)
	})
}

// step performs the next step of a repair, if one is needed.
func (r *repairer) step(ctx context.Context) {
	if found := r.mismatch(); found != nil {
		if found != r.logged {
			// Give up leadership first. The next steps of the repair can take long, and would stall
			// the cluster if this server were the leader.
			if !r.alone() {
				_ = r.stepDown(ctx) // adopt tries again, and reports a failure
			}
			if found.Corrupt && r.reload(found) {
				return
			}
			r.log.Error(PhraseDiffers, "index", found.Index, "own_hash", found.Have.String(), "leader_hash", found.Want.String(),
				"detail", "this server's state has diverged; it rejects reads until it has fetched the leader's state")
			r.logged = found
			r.keep()
		}
		if r.alone() {
			// This server is the only voter, so there is no other state to repair from. Log the
			// mismatch and keep serving, because rejecting reads would prevent the operator from
			// saving a backup.
			if r.accept(found) {
				r.log.Error(PhraseGoesOn, "index", found.Index, "own_hash", found.Have.String(), "former_hash", found.Want.String(),
					"detail", "the state hash does not match, and there is no other voter to repair it from; compare the data with your latest snapshot, and restore that if data is missing")
			}
			return
		}
		err := r.adopt(ctx, r.behind)
		r.behind = errors.Is(err, state.ErrBehind)
		if err != nil {
			r.logFailure("cannot fetch the leader's state, will retry", err)
			return
		}
		r.unsaved, r.nextSave, r.pause = true, time.Time{}, repairInterval
		r.log.Warn("installed the leader's state: serving requests again")
	}
	if !r.unsaved || time.Now().Before(r.nextSave) {
		return
	}
	// Save the leader's state to disk. Until it is saved, a restart would bring back the diverged
	// state.
	if err := r.save(ctx); err != nil {
		r.pause = backoff.Next(r.pause, repairRepeat)
		r.nextSave = time.Now().Add(r.pause)
		r.logFailure("cannot save the state fetched from the leader, will retry", err)
		return
	}
	r.unsaved, r.lastFailure = false, ""
	r.log.Info("saved the state fetched from the leader")
}

// reload repairs a state that is corrupt in memory by rebuilding it from this server's own snapshot
// and log. It reports whether that succeeded.
func (r *repairer) reload(found *state.Mismatch) bool {
	r.log.Error("this server's state is corrupt in memory; reloading it from disk. Check the host's memory", "error", found)
	if err := r.rebuild(); err != nil {
		r.log.Error("cannot reload the state from the disk", "error", err)
		return false
	}
	r.log.Warn("reloaded the state from the disk: serving requests again")
	return true
}

// logFailure logs a failure. An identical failure is logged again only after repairRepeat.
func (r *repairer) logFailure(what string, err error) {
	if errors.Is(err, context.Canceled) {
		return // the agent is shutting down
	}
	if trouble := what + err.Error(); trouble != r.lastFailure || time.Since(r.lastFailureAt) >= repairRepeat {
		r.lastFailure, r.lastFailureAt = trouble, time.Now()
		r.log.Error(what, "error", err)
	}
}

// keepDiverged saves this server's state before it is replaced, because the diverged state may turn
// out to be the only correct one. A failure does not delay the repair.
func (s *Server) keepDiverged() {
	if s.Dir == nil {
		return
	}
	path, err := s.Dir.SaveDiverged(func(w io.Writer) error {
		_, err := state.WriteSnapshotFile(w, s.Replica.Machine.View().Portable(), state.SnapshotFileMeta{Muster: version.Muster, Datacenter: s.Servers.Datacenter})
		return err
	})
	if err != nil {
		s.Logger.Error("cannot save the diverged state", "error", err)
		return
	}
	s.Logger.Warn("saved the diverged state as a snapshot file", "path", path)
}

// stepDown transfers leadership if this server is the leader, so that the other servers do not
// adopt its diverged state.
func (s *Server) stepDown(ctx context.Context) error {
	if !s.Replica.Node.Leading() {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, handOverLimit)
	defer cancel()
	if err := s.transferLeadership(limited, ""); err != nil {
		return fmt.Errorf("this server is the leader and cannot transfer leadership: %w", err)
	}
	return s.Replica.WaitLeader(limited)
}

// adopt replaces this server's state with the leader's. If the parameter held is set, this server
// stops applying log entries until the state has arrived.
func (s *Server) adopt(ctx context.Context, held bool) error {
	ctx, cancel := context.WithTimeout(ctx, adoptLimit)
	defer cancel()
	if err := s.stepDown(ctx); err != nil {
		return err
	}
	id, ok := s.Replica.Node.Leader()
	if !ok || id == s.Replica.ID {
		return errors.New("no other server is the leader")
	}
	query := method.State.Request(binary.BigEndian.AppendUint64(nil, s.Replica.Node.Stats().AppliedIndex))
	reader, writer := io.Pipe()
	go func() {
		err := s.Servers.Calls.Query(ctx, id, &rpc.QueryRequest{From: s.Replica.ID, Query: query}, func(r rpc.Reply) error {
			_, err := writer.Write(r.Body)
			return err
		})
		_ = writer.CloseWithError(err) // a nil error means EOF
	}()
	take := s.Replica.Machine.Adopt
	if held {
		take = s.Replica.Machine.AdoptHeld
	}
	err := take(reader)
	_ = reader.Close()
	return err
}

// renewSnapshots saves the fetched state to disk. Two snapshots are retained, so it takes two: the
// second evicts the last snapshot of the diverged state.
func (s *Server) renewSnapshots(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, adoptLimit)
	defer cancel()
	return errors.Join(s.Replica.Node.TakeSnapshot(ctx), s.Replica.Node.TakeSnapshot(ctx))
}

// alone reports whether this server is the leader and the only voter. In that case no other server
// can become leader, and there is no other state to repair from.
func (s *Server) alone() bool { return len(s.otherVoters()) == 0 && s.Replica.Node.Leading() }

// ServeState sends the latest view to a server whose state has diverged. It fails unless this
// server is the leader. The body is the minimum index that the view must have reached.
func (s *Server) ServeState(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	if !s.Replica.Node.Leading() {
		return &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	}
	if err := s.Versions.Outdated(r.From); err != nil { // an outdated server would only diverge again
		return &mvcc.Error{Code: mvcc.NotUpgraded, Text: err.Error()}
	}
	if len(body) == 8 {
		if err := s.Replica.Node.WaitApplied(ctx, binary.BigEndian.Uint64(body)); err != nil {
			return replica.Error(err)
		}
	}
	// Check for divergence after the wait, because the entries that were just applied can include
	// the hash that shows that this server has diverged too.
	if err := s.Replica.Trusted(); err != nil {
		return err
	}
	err := s.Replica.Machine.Offer(&method.Writer{Send: send})
	if errors.Is(err, state.ErrCorrupt) {
		s.Replica.Machine.Verify()
	}
	return err
}

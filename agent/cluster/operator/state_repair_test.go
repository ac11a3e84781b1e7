package operator

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/replica/replicatest"
	"github.com/muster-sd/muster/agent/state"
)

// Saving a state that was fetched from the leader is retried until it succeeds, and the failure is
// logged periodically.
func TestStateThatWasTakenOverIsSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		found := &state.Mismatch{Index: 7}
		kept, adopted, saved, offers, saves := 0, 0, 0, 3, 20
		r := &repairer{
			mismatch: func() *state.Mismatch { return found },
			accept:   func(*state.Mismatch) bool { t.Error("it goes on with its own state"); return false },
			alone:    func() bool { return false },
			adopt: func(_ context.Context, held bool) error {
				if adopted++; adopted < offers {
					return state.ErrBehind
				}
				if !held {
					t.Error("the log did not wait for an offer after one that was behind")
				}
				found = nil
				return nil
			},
			save: func(context.Context) error {
				if saved++; saved < saves {
					return errors.New("the disk is full")
				}
				return nil
			},
			stepDown: func(context.Context) error { return nil },
			keep: func() {
				if kept++; adopted > 0 {
					t.Error("the diverged state is saved after it may have been replaced")
				}
			},
			log: slog.New(slog.NewTextHandler(&log, nil)),
		}
		began := time.Now()
		for ; found != nil || r.unsaved; time.Sleep(repairInterval) {
			r.step(t.Context())
		}
		if kept != 1 || adopted != offers || saved != saves {
			t.Errorf("the diverged state was kept %d times, %d offers were taken, and the last was saved %d times", kept, adopted, saved)
		}
		if took := time.Since(began); took < 10*time.Minute || took > 20*repairRepeat {
			t.Errorf("%d tries to save took %v", saves, took)
		}
		r.step(t.Context())
		if saved != saves {
			t.Error("it is saved again")
		}
		told := strings.Count(log.String(), "the disk is full")
		if told < 10 || told > saves || strings.Count(log.String(), PhraseDiffers) != 1 || strings.Count(log.String(), "behind") != 1 {
			t.Errorf("the log has\n%s", log.String())
		}
	})
}

// Only the sole voter of a cluster counts as alone. That matters because such a server keeps its
// own state after a hash mismatch, instead of repairing it.
func TestOnlyTheSoleVoterIsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		follower, node, stop := newFollower(t, nil)
		defer stop()
		synctest.Wait()
		leader := &Server{Replica: replicatest.New(replica.Config{ID: "a", Machine: state.NewMachine(), Node: node})}
		if !leader.alone() || follower.Server.alone() {
			t.Errorf("alone: the sole voter %t, the non-voter %t", leader.alone(), follower.Server.alone())
		}
		second := follower.Server.Replica.Node
		nonce, _ := second.Uninitialized()
		if err := errors.Join(second.Admit(nonce), node.AddVoter(t.Context(), "b"), node.Verify(t.Context())); err != nil {
			t.Fatal(err)
		}
		if leader.alone() {
			t.Error("the leader of two voters is alone")
		}
	})
}

func TestCorruptStateIsFetchedOnlyIfTheReloadFails(t *testing.T) {
	for _, failure := range []error{nil, errors.New("the snapshot is corrupt")} {
		fetched, succeed := false, func(context.Context) error { return nil }
		r := &repairer{
			mismatch: func() *state.Mismatch { return &state.Mismatch{Corrupt: true} },
			alone:    func() bool { return false },
			rebuild:  func() error { return failure },
			adopt:    func(context.Context, bool) error { fetched = true; return nil },
			save:     succeed, stepDown: succeed, keep: func() {}, log: slog.New(slog.DiscardHandler),
		}
		if r.step(t.Context()); fetched != (failure != nil) {
			t.Errorf("the reload returned %v, and the leader's state was fetched: %t", failure, fetched)
		}
	}
}

func TestDivergedStateIsWrittenAndItsPathLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		follower, _, stop := newFollower(t, nil)
		defer stop()
		var log bytes.Buffer
		s := follower.Server
		s.Logger = slog.New(slog.NewTextHandler(&log, nil))
		dir, err := datadir.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer dir.Close()
		s.Dir = dir
		s.keepDiverged()
		path := filepath.Join(dir.Path(), "diverged.snap")
		if saved, err := os.ReadFile(path); len(saved) == 0 || !strings.Contains(log.String(), "diverged.snap") {
			t.Errorf("wrote %d bytes with the error %v, and logged %q", len(saved), err, log.String())
		}
	})
}

package consensus

import (
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// Config.Replayed is called exactly once, and only after the stored log is applied.
func TestReplayedIsTold(t *testing.T) {
	for _, entries := range []uint64{0, 100} {
		synctest.Test(t, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "raft")
			n := open(t, alone(dir, new(counter)))
			bootstrap(t, n)
			stop(t, n)
			fillLog(t, dir, entries)
			var told atomic.Int32
			machine := &counter{hold: make(chan struct{})}
			cfg := alone(dir, machine)
			cfg.Replayed = func() { told.Add(1) }
			n = open(t, cfg)
			if stored := machine.expected; stored < max(entries, 1) {
				t.Errorf("of %d entries or more, the last that is stored is said to be %d", entries, stored)
			}
			time.Sleep(5 * replayPollInterval)
			if entries > 0 && told.Load() != 0 {
				t.Error("it was told before the log was applied")
			}
			close(machine.hold)
			await(t, n)
			time.Sleep(5 * replayPollInterval)
			if told.Load() != 1 {
				t.Errorf("after %d entries it was told %d times", entries, told.Load())
			}
			stop(t, n)
		})
	}
}

// fillLog appends entries to the log of a stopped server, up to the index to.
func fillLog(t *testing.T, dir string, to uint64) {
	t.Helper()
	s := openStorage(t, dir)
	last, err := s.Log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	var more []*raft.Log
	for i := last + 1; i <= to; i++ {
		more = append(more, &raft.Log{Index: i, Term: 1, Data: number(i)})
	}
	if err := errors.Join(s.Log.StoreLogs(more), s.Close()); err != nil {
		t.Fatal(err)
	}
}

package consensus

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestOpenedAppendedIgnoresNewEntries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "raft")
		n := open(t, alone(dir, new(counter)))
		bootstrap(t, n)
		time.Sleep(time.Minute)
		apply(t, n, 1)
		written := time.Now()
		if got := n.OpenedAppended(); !got.IsZero() {
			t.Errorf("an empty log was last appended to at %v", got)
		}
		stop(t, n)
		time.Sleep(time.Hour)
		n = open(t, alone(dir, new(counter)))
		defer stop(t, n)
		await(t, n)
		if opened, last := n.OpenedAppended(), n.LastAppended(); !opened.Equal(written) || last.Sub(written) < time.Hour {
			t.Errorf("got %v at the start and %v now, after a write at %v", opened, last, written)
		}
	})
}

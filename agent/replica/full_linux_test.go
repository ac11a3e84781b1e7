package replica

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/consensus/consensustest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

// On a full disk, writes are refused with an error that names the path and the free space, while
// reads keep working. Writes work again once there is free space.
func TestWritesOnFullDisk(t *testing.T) {
	disk := t.TempDir()
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=32m"); err != nil {
		t.Skipf("cannot mount a small file system here: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(disk, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		machine, dir := state.NewMachine(), filepath.Join(disk, "raft")
		node, err := consensustest.Open(consensus.Config{ID: "a", Dir: dir, FSM: machine, Stream: &nobody{closed: make(chan struct{})}, Multiplier: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := node.Stop(); err != nil {
				t.Error(err)
			}
		}()
		if _, err := node.Bootstrap(); err != nil {
			t.Fatal(err)
		}
		b := newAlone(Config{ID: "a", Machine: machine, Node: node, Hold: testHold})
		set(t, b, "kept", "1")

		filler, err := os.Create(filepath.Join(disk, "filler"))
		if err != nil {
			t.Fatal(err)
		}
		defer filler.Close()
		if _, err := io.Copy(filler, zeros{}); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("filling the disk: %v", err)
		}
		time.Sleep(2 * time.Second) // in virtual time
		_, err = apply(t.Context(), b, &kv.Set{Key: "refused"})
		if mvcc.CodeOf(err) != mvcc.DiskFull || !strings.Contains(err.Error(), "B free, and a reserve of 8.0 MiB") {
			t.Errorf("a write: %v", err)
		}
		for _, mode := range []mvcc.Mode{mvcc.Default, mvcc.Consistent, mvcc.Stale} {
			entry, _, err := readKey(t.Context(), b, mvcc.ReadOptions{Mode: mode}, &kv.Get{Key: "kept"})
			if err != nil || entry == nil || string(entry.Value) != "1" {
				t.Errorf("a read in mode %v: %+v, %v", mode, entry, err)
			}
		}
		if err := filler.Truncate(0); err != nil {
			t.Fatal(err)
		}
		set(t, b, "kept", "2")
	})
}

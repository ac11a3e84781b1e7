package e2e

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"golang.org/x/sys/unix"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

var powerCuts = flag.Int("power-cuts", 0, "number of power cuts in TestPowerCuts, which requires root and loop devices; 0 skips the test")

const (
	powerWriters  = 4
	powerKeys     = 200 // of each writer, which overwrites them in turn
	powerDiskSize = 512 << 20
	// The power is cut at a random time: within powerLoadTime after the writers start, or within
	// powerStartTime after the process starts.
	powerLoadTime, powerStartTime = 2 * time.Second, 300 * time.Millisecond
)

// TestPowerCuts checks that a server starts with every acknowledged write after its file system has lost
// all unsynced data. Killing the process alone cannot show that, because the page cache survives.
func TestPowerCuts(t *testing.T) {
	if *powerCuts == 0 {
		t.Skip("requires -power-cuts")
	}
	s := proctest.NewConfig(t, earlySnapshots)
	disk := newLoopDisk(t, s.DataDir())
	writers := make([]*powerWriter, powerWriters)
	for i := range writers {
		writers[i] = &powerWriter{prefix: fmt.Sprintf("w%d/", i), stored: map[string][]byte{}}
	}
	for cut := 1; cut <= *powerCuts; cut++ {
		// Run each cut as a subtest, so that a failure prints the output of only the server process
		// that failed.
		ok := t.Run(fmt.Sprint("cut ", cut), func(t *testing.T) {
			if cut%5 == 1 { // during the first start or a recovery
				p := launch(t, s)
				<-time.After(rand.N(powerStartTime))
				disk.cutPower(t, p)
			} else {
				cutUnderLoad(t, disk, startVerified(t, s, writers), writers)
			}
		})
		if !ok {
			return
		}
	}
	startVerified(t, s, writers)
	acknowledged, size := 0, 0
	for _, w := range writers {
		acknowledged, size = acknowledged+w.acknowledged, size+w.bytes
	}
	t.Logf("%d cuts, %d acknowledged writes of %d MiB in total", *powerCuts, acknowledged, size>>20)
}

// startVerified starts the server and compares its keys with the acknowledged writes.
func startVerified(t *testing.T, s *proctest.Config, writers []*powerWriter) *proctest.Agent {
	t.Helper()
	p := startServer(t, s)
	for _, w := range writers {
		w.verify(t, p.Client.KV())
	}
	if t.Failed() {
		t.FailNow()
	}
	return p
}

func cutUnderLoad(t *testing.T, disk *loopDisk, p *proctest.Agent, writers []*powerWriter) {
	var off atomic.Bool
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	defer running.Wait()
	defer cancel()
	for _, w := range writers {
		running.Go(func() {
			if err := w.write(ctx, p.Client.KV(), &off); err != nil {
				t.Errorf("a write failed before the cut: %v", err)
			}
		})
	}
	<-time.After(rand.N(powerLoadTime))
	off.Store(true)
	disk.cutPower(t, p)
	files, _ := filepath.Glob(filepath.Join(disk.dir, "raft", "*", "*")) // the pattern is valid
	t.Logf("files after the cut: %s", strings.ReplaceAll(strings.Join(files, " "), disk.dir+"/raft/", ""))
}

// powerWriter writes its own keys, one at a time.
type powerWriter struct {
	prefix              string
	stored              map[string][]byte // the values that the server must have
	pending             *api.KVPair       // the write whose outcome is unknown
	acknowledged, bytes int
}

// write writes until off is set. It ignores later responses, which a server without power could not send.
func (w *powerWriter) write(ctx context.Context, keys *api.KV, off *atomic.Bool) error {
	for {
		w.pending = &api.KVPair{Key: fmt.Sprint(w.prefix, w.acknowledged%powerKeys), Value: powerValue()}
		_, err := keys.Put(w.pending, (&api.WriteOptions{}).WithContext(ctx))
		if off.Load() {
			return nil
		}
		if err != nil {
			return err
		}
		w.stored[w.pending.Key] = w.pending.Value
		w.acknowledged++
		w.bytes += len(w.pending.Value)
	}
}

// powerValue returns a unique value. Most fit into a sector, and some span many pages.
func powerValue() []byte {
	limit := 256
	switch n := rand.N(100); {
	case n < 3:
		limit = 400 << 10
	case n < 20:
		limit = 16 << 10
	}
	value := make([]byte, 16+rand.N(limit))
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	return value
}

func (w *powerWriter) verify(t *testing.T, keys *api.KV) {
	t.Helper()
	pairs, _, err := keys.List(w.prefix, &api.QueryOptions{RequireConsistent: true})
	if err != nil {
		t.Fatal(err)
	}
	got := map[string][]byte{}
	for _, pair := range pairs {
		got[pair.Key] = pair.Value
	}
	if p := w.pending; p != nil && bytes.Equal(got[p.Key], p.Value) {
		w.stored[p.Key] = p.Value
	}
	w.pending = nil
	var lost []string
	for key, want := range w.stored {
		if !bytes.Equal(got[key], want) {
			lost = append(lost, key)
		}
	}
	if len(lost) > 0 || len(got) != len(w.stored) {
		t.Errorf("%s has %d keys, want %d; these lack their acknowledged value: %v", w.prefix, len(got), len(w.stored), lost)
	}
}

// loopDisk is an ext4 file system in a temporary file. Unmounting it releases its loop device.
type loopDisk struct {
	image, dir string
	mounted    bool
}

func newLoopDisk(t *testing.T, dir string) *loopDisk {
	t.Helper()
	d := &loopDisk{image: filepath.Join(t.TempDir(), "disk"), dir: dir}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	runDiskTool(t, "mkfs.ext4", "-q", "-b", "4096", d.image, fmt.Sprintf("%dk", powerDiskSize>>10))
	t.Cleanup(func() {
		if d.mounted {
			d.unmount(t)
		}
	})
	d.mount(t)
	return d
}

func runDiskTool(t *testing.T, name string, args ...string) {
	t.Helper()
	if output, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, output)
	}
}

func (d *loopDisk) mount(t *testing.T) {
	t.Helper()
	runDiskTool(t, "mount", "-t", "ext4", "-o", "loop", d.image, d.dir)
	d.mounted = true
}

func (d *loopDisk) unmount(t *testing.T) {
	t.Helper()
	if err := syscall.Unmount(d.dir, 0); err != nil {
		t.Fatalf("cannot unmount %s: %v", d.dir, err)
	}
	d.mounted = false
}

// cutPower discards everything that is not yet on the disk, kills the server and mounts the disk again.
func (d *loopDisk) cutPower(t *testing.T, p *proctest.Agent) {
	t.Helper()
	select {
	case <-p.Done:
		t.Fatalf("the server exited with %d before the cut", p.Wait(t))
	default:
	}
	if err := d.shutDown(); err != nil {
		t.Fatal(err)
	}
	_ = p.Cmd.Process.Kill() // it may have exited after an I/O error
	p.Wait(t)
	d.unmount(t)
	d.mount(t)
}

// shutDown stops all I/O of the file system without flushing its data or its journal.
func (d *loopDisk) shutDown() error {
	const (
		shutdown   = 0x8004587d // EXT4_IOC_SHUTDOWN
		noLogFlush = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH
	)
	root, err := os.Open(d.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := d.checkHolds(root); err != nil {
		return fmt.Errorf("refusing to shut down the file system of %s: %w", d.dir, err)
	}
	return os.NewSyscallError("EXT4_IOC_SHUTDOWN", unix.IoctlSetPointerInt(int(root.Fd()), shutdown, noLogFlush))
}

// checkHolds returns an error unless the open file is on a loop device that is backed by the disk's image.
// Shutting down any other file system would damage the host.
func (d *loopDisk) checkHolds(file *os.File) error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &stat); err != nil {
		return err
	}
	device := uint64(stat.Dev)
	backing, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(device), unix.Minor(device)))
	if err != nil {
		return err
	}
	image, err := filepath.EvalSymlinks(d.image)
	if got := strings.TrimSuffix(string(backing), "\n"); err == nil && got != image {
		err = fmt.Errorf("its device is backed by %s, not %s", got, image)
	}
	return err
}

func TestLoopDiskRejectsOtherFileSystems(t *testing.T) {
	d := &loopDisk{image: clitest.WriteFile(t, "disk", ""), dir: t.TempDir()}
	root, err := os.Open(d.dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if d.checkHolds(root) == nil {
		t.Errorf("%s counts as the mount of an image that is not mounted", d.dir)
	}
}

package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"

	"github.com/muster-sd/muster/internal/sys/vfs"
	"github.com/muster-sd/muster/internal/testenv"
)

// testLog is a log with fault injection.
type testLog struct {
	t         testing.TB
	directory walDir
	log       *walStore
	// failing is the change that fails, or nil.
	failing atomic.Pointer[string]
	logged  strings.Builder
}

// smallSegment is the size of a segment in these tests.
const smallSegment = 32 << 10

func newFiles(t testing.TB) *testLog {
	t.Helper()
	f := &testLog{t: t, directory: walDir{fs: vfs.OS{}, dir: t.TempDir(), size: smallSegment}}
	f.directory.before = func(change string) error {
		if failing := f.failing.Load(); failing != nil && *failing == change {
			return errDisk
		}
		return nil
	}
	f.open()
	t.Cleanup(func() { _ = f.log.Close() })
	return f
}

func (f *testLog) open() {
	f.t.Helper()
	log, err := openWAL(f.directory, hclog.NewNullLogger())
	if err != nil {
		f.t.Fatal(err)
	}
	f.log = log
}

// restart closes the log, and opens it again as a server does at startup.
func (f *testLog) restart() {
	f.t.Helper()
	if err := f.log.Close(); err != nil {
		f.t.Fatal(err)
	}
	if err := f.repair(); err != nil {
		f.t.Fatal(err)
	}
	f.open()
}

// kill closes the log as a crash would, without recording its last index.
func (f *testLog) kill() {
	f.t.Helper()
	if err := f.log.library.Load().Close(); err != nil {
		f.t.Fatal(err)
	}
}

func (f *testLog) repair() error {
	_, repair, err := f.directory.scan(f.t.TempDir(), nil)
	if err != nil {
		return err
	}
	return repair(hclog.New(&hclog.LoggerOptions{Output: &f.logged}))
}

// entry returns a log entry whose data is text.
func entry(index uint64, text string) *raft.Log {
	return &raft.Log{Index: index, Term: 1, Data: []byte(text)}
}

// store appends the entries from first to last one at a time, each with size bytes of padding.
func (f *testLog) store(first, last uint64, size int) {
	f.t.Helper()
	for index := first; index <= last; index++ {
		if err := f.log.StoreLog(entry(index, fmt.Sprint(index)+strings.Repeat("x", size))); err != nil {
			f.t.Fatal(err)
		}
	}
}

// has checks that the log contains exactly the entries from first to last, with the data that store
// wrote.
func (f *testLog) has(first, last uint64) {
	f.t.Helper()
	a, err := f.log.FirstIndex()
	b, err2 := f.log.LastIndex()
	if a != first || b != last || errors.Join(err, err2) != nil {
		f.t.Errorf("entries %d to %d, want %d to %d, %v", a, b, first, last, errors.Join(err, err2))
		return
	}
	for index := first; index <= last && index > 0; index++ {
		var e raft.Log
		if err := f.log.GetLog(index, &e); err != nil || e.Index != index || strings.TrimRight(string(e.Data), "x") != fmt.Sprint(index) {
			f.t.Errorf("entry %d is %d, %.20q, %v", index, e.Index, e.Data, err)
		}
	}
	if err := f.log.GetLog(last+1, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
		f.t.Errorf("entry %d: %v", last+1, err)
	}
}

// Whichever operation fails, and with or without a restart, acknowledged entries
// survive, failed ones never reappear, and the log accepts writes again.
func TestFailedWritesAreDiscarded(t *testing.T) {
	testenv.Long(t)
	const size = smallSegment / 4 // large enough that the test also fills segments
	for _, failing := range []string{"write", "flush", "make segment", "list segments"} {
		for _, restarted := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, restarted %t", failing, restarted), func(t *testing.T) {
				f := newFiles(t)
				last := uint64(0)
				for round := range 12 {
					f.failing.Store(&failing)
					// Try shorter and shorter batches, so that each failed write leaves bytes
					// beyond the end of the next.
					for n := range 3 {
						var refused []*raft.Log
						for i := range 5 - n {
							refused = append(refused, entry(last+1+uint64(i), "refused"))
						}
						if err := f.log.StoreLogs(refused); err == nil {
							// The append succeeded, because it did not need the operation that
							// fails. Remove its entries again.
							if err := f.log.DeleteRange(last+1, last+uint64(len(refused))); err == nil {
								continue
							}
							f.failing.Store(nil)
							if err := f.log.DeleteRange(last+1, last+uint64(len(refused))); err != nil {
								t.Fatal(err)
							}
						}
					}
					f.failing.Store(nil)
					if restarted && round%2 == 0 {
						f.restart()
						// The restart may have found the entries of the last failed append, because
						// no later write had erased them. Remove those entries.
						if err := f.log.DeleteRange(last+1, last+5); err != nil {
							t.Fatal(err)
						}
					}
					f.store(last+1, last+1, size)
					last++
				}
				f.has(1, last)
				f.restart()
				f.has(1, last)
			})
		}
	}
}

// A log keeps working if it is restarted just when a segment is full.
func TestFullSegments(t *testing.T) {
	f := newFiles(t)
	for index := uint64(1); index <= 10; index++ {
		f.store(index, index, smallSegment)
		f.restart()
	}
	f.has(1, 10)
}

// Entries can be removed from both ends of the log, and new ones can be appended afterwards.
func TestRemovedEntries(t *testing.T) {
	f := newFiles(t)
	f.store(1, 20, smallSegment/8)
	for _, c := range []struct{ first, last, from, to uint64 }{
		{1, 3, 4, 20}, {19, 20, 4, 18}, {4, 12, 13, 18}, {15, 18, 13, 14}, {13, 14, 0, 0},
	} {
		if err := f.log.DeleteRange(c.first, c.last); err != nil {
			t.Fatal(err)
		}
		f.has(c.from, c.to)
		f.restart()
		f.has(c.from, c.to)
	}
	f.store(30, 31, 1)
	f.has(30, 31)
}

func TestOnlyAnEmptyLogAcceptsAGap(t *testing.T) {
	f := newFiles(t)
	f.store(1, 3, 1)
	if err := f.log.StoreLog(entry(8, "8")); err == nil {
		t.Error("entry 8 follows entry 3")
	}
	f.has(1, 3)
	if err := f.log.DeleteRange(1, 3); err != nil {
		t.Fatal(err)
	}
	f.store(8, 9, 1)
	f.has(8, 9)
}

// wholeLog creates a log with three segments and 20 entries, and also returns the content of each
// of its files.
func wholeLog(t testing.TB) (*testLog, map[string][]byte) {
	t.Helper()
	f := newFiles(t)
	f.store(1, 16, smallSegment/7)
	f.store(17, 20, 1000)
	if err := f.log.Close(); err != nil {
		t.Fatal(err)
	}
	whole := make(map[string][]byte)
	names, err := f.directory.ListDir("")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if whole[name], err = os.ReadFile(filepath.Join(f.directory.dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if len(whole) != 4 {
		t.Fatalf("the log has %d files", len(whole))
	}
	return f, whole
}

// read counts the entries that can be read.
func (f *testLog) read() (count int, err error) {
	_, _, err = f.directory.read(func(uint64, []byte) error { count++; return nil })
	return count, err
}

// A flipped bit is detected anywhere in the log's data. The error names the file and, except for
// the manifest, an entry. Only a flipped bit in the unused end of a segment is harmless.
func TestEveryWrongBitIsFound(t *testing.T) {
	t.Parallel()
	f, whole := wholeLog(t)
	for name, data := range whole {
		path := filepath.Join(f.directory.dir, name)
		end := written(data)
		file, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		step := max(1, end/150) | 1
		for at := 0; at < len(data); at += step {
			if at > end+5*step {
				break
			}
			bit := byte(1) << (at % 8)
			if _, err := file.WriteAt([]byte{data[at] ^ bit}, int64(at)); err != nil {
				t.Fatal(err)
			}
			count, err := f.read()
			named := err != nil && strings.Contains(err.Error(), "entry ") || name == manifestFile
			about, ok := errors.AsType[*fileError](err)
			if at < end && (!ok || about.path != path || !named) || at >= end && err == nil && count != 20 {
				t.Errorf("bit %d of byte %d in %s, which ends at %d: %d entries, %v", bit, at, name, end, count, err)
			}
			if _, err := file.WriteAt(data[at:at+1], int64(at)); err != nil {
				t.Fatal(err)
			}
		}
		if err := file.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if count, err := f.read(); count != 20 || err != nil {
		t.Errorf("%d entries, %v", count, err)
	}
}

// A sector of zeros looks like a torn write, unless complete writes follow it.
func TestLostSectorBeforeLaterWritesIsFound(t *testing.T) {
	f := newFiles(t)
	for index := uint64(1); index <= 3; index++ {
		f.store(index, index, 4*sectorBytes)
	}
	// The log stays open, as after a crash. Closing it would record its last entry.
	names, err := f.directory.ListDir("")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(f.directory.dir, slices.DeleteFunc(names, func(name string) bool { return name == manifestFile })[0])
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	clear(data[6*sectorBytes : 7*sectorBytes]) // within the second write
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	count, err := f.read()
	if _, ok := errors.AsType[*fileError](err); !ok {
		t.Errorf("got %d entries, %v", count, err)
	}
}

// The error names any file that is missing, truncated or not part of the log.
func TestWrongFiles(t *testing.T) {
	f, whole := wholeLog(t)
	var names []string
	for name := range whole {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		path := filepath.Join(f.directory.dir, name)
		for what, change := range map[string]func(){
			"missing":  func() { remove(t, path) },
			"empty":    func() { edit(t, path, func([]byte) []byte { return nil }) },
			"cut off":  func() { edit(t, path, func(data []byte) []byte { return data[:len(data)-1] }) },
			"of zeros": func() { edit(t, path, func(data []byte) []byte { clear(data[:len(data)/2]); return data }) },
			"another":  func() { edit(t, path, func([]byte) []byte { return whole[names[(slices.Index(names, name)+1)%3]] }) },
		} {
			change()
			_, err := f.read()
			about, ok := errors.AsType[*fileError](err)
			if !ok || about.path != path {
				t.Errorf("%s is %s: %v", name, what, err)
			}
			if err := os.WriteFile(path, whole[name], 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, name := range []string{"notes", "notes.wal", "00000000000000000001-00000000000000ff.wal"} {
		path := filepath.Join(f.directory.dir, name)
		if err := os.WriteFile(path, whole[names[0]], 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := f.read(); err == nil || !strings.Contains(err.Error(), "not a part of this log") {
			t.Errorf("with %s: %v", name, err)
		}
		remove(t, path)
	}
	if count, err := f.read(); count != 20 || err != nil {
		t.Errorf("%d entries, %v", count, err)
	}
}

// A torn write is discarded, whichever of its sectors reached the disk.
func TestTornWrites(t *testing.T) {
	t.Parallel()
	f := newFiles(t)
	f.store(1, 3, 100)
	f.store(4, 4, 5*sectorBytes)
	f.kill()
	list, err := os.ReadFile(filepath.Join(f.directory.dir, manifestFile))
	if err != nil {
		t.Fatal(err)
	}
	path := lastSegmentOf(t, f.directory)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	end := written(whole)
	begin := 0 // the offset of the last write
	for at := 0; ; {
		batch, err := readBatch(whole, at)
		if err != nil {
			t.Fatal(err)
		}
		if batch.end == end {
			begin = at
			break
		}
		at = batch.end
	}
	first, last := begin/sectorBytes, (end-1)/sectorBytes
	for lost := 1; lost < 1<<(last-first+1); lost++ {
		data := slices.Clone(whole)
		for sector := first; sector <= last; sector++ {
			if lost&(1<<(sector-first)) != 0 {
				clear(data[max(begin, sector*sectorBytes):min(end, (sector+1)*sectorBytes)])
			}
		}
		if err := errors.Join(os.WriteFile(path, data, 0o600), os.WriteFile(filepath.Join(f.directory.dir, manifestFile), list, 0o600)); err != nil {
			t.Fatal(err)
		}
		if err := f.repair(); err != nil {
			t.Errorf("lost sectors %b: %v", lost, err)
			continue
		}
		f.open()
		f.has(1, 3)
		f.store(4, 5, 1)
		f.restart()
		f.has(1, 5)
		if err := f.log.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// FuzzSegment checks that readSegment never panics, and never returns a modified entry.
func FuzzSegment(f *testing.F) {
	log := newFiles(f)
	log.store(1, 5, 10)
	list, err := log.directory.Load("")
	if err != nil {
		f.Fatal(err)
	}
	info := list.Segments[0]
	whole, err := os.ReadFile(log.directory.path(info))
	if err != nil {
		f.Fatal(err)
	}
	whole = whole[:8*sectorBytes]
	info.SizeLimit = uint32(len(whole))
	f.Add(uint16(0), []byte{1})
	f.Add(uint16(36), []byte{255, 255, 255})
	f.Fuzz(func(t *testing.T, at uint16, patch []byte) {
		data := slices.Clone(whole)
		copy(data[int(at)%len(data):], patch)
		for _, info := range []types.SegmentInfo{info, {SizeLimit: info.SizeLimit, BaseIndex: 1, MinIndex: 1, MaxIndex: 5, IndexStart: 400, SealTime: info.CreateTime}} {
			_, _ = readSegment(data, info, 1<<63, func(index uint64, value []byte) error {
				if e, err := parseEntry(value); err != nil || e.Index != index || !strings.HasPrefix(string(e.Data), fmt.Sprint(index)) {
					t.Errorf("entry %d is %+v, %v", index, e, err)
				}
				return nil
			})
		}
	})
}

func lastSegmentOf(t testing.TB, log walDir) string {
	t.Helper()
	list, err := log.list()
	if err != nil {
		t.Fatal(err)
	}
	return log.path(list.Segments[len(list.Segments)-1])
}

// edit changes a file.
func edit(t testing.TB, path string, change func(data []byte) []byte) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, change(data), 0o600); err != nil {
		t.Fatal(err)
	}
}

func remove(t testing.TB, path string) {
	t.Helper()
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}

var errDisk = errors.New("input/output error")

func TestSealedSegmentsReleaseBuffers(t *testing.T) {
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	f := newFiles(t)
	before := heap()
	f.store(1, 16, mebi/2) // each entry seals a segment with a buffer of 1 MiB
	if grown := heap() - before; grown > 4*mebi {
		t.Errorf("16 sealed segments retain %d bytes", grown)
	}
	f.has(1, 16)
}

// Corruption in a last write that contains zeros looks like a torn write, so discarding
// the tail is never silent.
func TestDiscardedTailIsLogged(t *testing.T) {
	f := newFiles(t)
	f.store(1, 3, 100)
	f.restart()
	if f.logged.Len() > 0 {
		t.Errorf("an intact log is reported: %s", &f.logged)
	}
	if err := f.log.StoreLog(entry(4, string(make([]byte, 3000)))); err != nil {
		t.Fatal(err)
	}
	f.kill()
	path := lastSegmentOf(t, f.directory)
	edit(t, path, func(data []byte) []byte { data[written(data)-100] ^= 1; return data })
	if err := f.repair(); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"[WARN]", "discarding", filepath.Base(path), "first_index=4"} {
		if !strings.Contains(f.logged.String(), want) {
			t.Errorf("%q is missing in %q", want, &f.logged)
		}
	}
}

package clientcache

import (
	"bytes"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/health"
)

// encode returns the content of the cache file.
func (s *savedCache) encode() ([]byte, error) {
	var b bytes.Buffer
	err := s.write(&b)
	return b.Bytes(), err
}

func decodeBytes(data []byte) (*savedCache, error) {
	return decodeCache(bytes.NewReader(data), int64(len(data)))
}

// cacheOf returns a cache with one entry for each size. The entry's result has a check output of
// that many bytes, and its index is that size too.
func cacheOf(sizes ...int) *savedCache {
	saved := &savedCache{Datacenter: "dc1"}
	for _, size := range sizes {
		result := entriesOn("a!")
		result[0].Checks[0].Output = strings.Repeat("x", size)
		saved.Entries = append(saved.Entries, savedEntry{q: web, value: result, Index: uint64(size)})
	}
	return saved
}

// wantSizes checks that saved has the entries that [cacheOf] creates for sizes.
func wantSizes(t *testing.T, saved *savedCache, sizes ...int) {
	t.Helper()
	var got []int
	for _, e := range saved.Entries {
		size := len(e.value.([]health.Entry)[0].Checks[0].Output)
		if e.Index != uint64(size) {
			t.Errorf("the result of %d bytes has the index %d", size, e.Index)
		}
		got = append(got, size)
	}
	if saved.Datacenter != "dc1" || !slices.Equal(got, sizes) {
		t.Errorf("got results of %v bytes in %q, want %v in dc1", got, saved.Datacenter, sizes)
	}
}

// Release 0.16 writes all entries in the first message, whatever their size.
func TestLoadingOneLargeMessage(t *testing.T) {
	old := cacheOf(16<<20, 10)
	for i := range old.Entries {
		if err := old.Entries[i].encode(); err != nil {
			t.Fatal(err)
		}
	}
	b := bytes.NewBufferString(cacheMagic)
	if err := gob.NewEncoder(b).Encode(old); err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(b.Bytes())
	saved, err := decodeBytes(append(b.Bytes(), sum[:]...))
	if err != nil {
		t.Fatal(err)
	}
	wantSizes(t, saved, 16<<20, 10)
}

// heapMeter is a file that records the largest live heap during its reads and writes. It discards
// what is written.
type heapMeter struct {
	io.ReaderAt
	peak int
}

func liveHeap() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func (m *heapMeter) Write(b []byte) (int, error) {
	m.peak = max(m.peak, liveHeap())
	return len(b), nil
}

func (m *heapMeter) ReadAt(b []byte, offset int64) (int, error) {
	if len(b) > 64<<10 { // the many small reads for the checksum would make the test slow
		m.peak = max(m.peak, liveHeap())
	}
	return m.ReaderAt.ReadAt(b, offset)
}

// This test measures the heap, so it must not be parallel.
func TestFullCacheFileNeedsLittleMemory(t *testing.T) {
	const size, allowed = 1 << 20, 8 << 20
	sizes := slices.Repeat([]int{size}, maxFollowedBytes/size)
	saved, file := cacheOf(sizes...), new(heapMeter)
	before := liveHeap()
	if err := saved.write(file); err != nil {
		t.Fatal(err)
	}
	if extra := file.peak - before; extra > allowed {
		t.Errorf("saving took %d MiB beside the results, want at most %d", extra>>20, allowed>>20)
	}

	data, err := saved.encode()
	if err != nil {
		t.Fatal(err)
	}
	file, before = &heapMeter{ReaderAt: bytes.NewReader(data)}, liveHeap()
	loaded, err := decodeCache(file, int64(len(data)))
	if err != nil {
		t.Fatal(err)
	}
	if extra := max(file.peak, liveHeap()) - before - maxFollowedBytes; extra > allowed {
		t.Errorf("loading took %d MiB beside the results, want at most %d", extra>>20, allowed>>20)
	}
	runtime.KeepAlive(saved)
	runtime.KeepAlive(data)
	wantSizes(t, loaded, sizes...)
}

// fullDisk accepts a limited number of bytes.
type fullDisk struct{ free int }

var errFullDisk = errors.New("the disk is full")

func (d *fullDisk) Write(b []byte) (int, error) {
	if d.free -= len(b); d.free < 0 {
		return 0, errFullDisk
	}
	return len(b), nil
}

func TestSavingReportsAFullDisk(t *testing.T) {
	saved := cacheOf(10, 1<<20)
	data, err := saved.encode()
	if err != nil {
		t.Fatal(err)
	}
	for _, free := range []int{0, len(data) / 2, len(data) - sha256.Size - 1, len(data) - 1} {
		if err := saved.write(&fullDisk{free}); !errors.Is(err, errFullDisk) {
			t.Errorf("with space for %d of %d bytes, saving returned %v", free, len(data), err)
		}
	}
}

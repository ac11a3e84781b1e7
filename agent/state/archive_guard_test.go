package state

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"reflect"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/state/internal/canonical"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

func snapshotFileOf(t *testing.T, m *Machine) *bytes.Buffer {
	t.Helper()
	var b bytes.Buffer
	if _, err := WriteSnapshotFile(&b, m.View(), SnapshotFileMeta{}); err != nil {
		t.Fatal(err)
	}
	return &b
}

func TestInspectArchiveMatchesTheView(t *testing.T) {
	m, o := NewMachine(), InspectOptions{Keys: true, Depth: 2}
	m.ApplyBatch(randomLog(t, 3, 300))
	mustSubmit(t, m, &Begin{Cluster: ClusterID{1}}, &SetAutopilot{})
	_, got, err := InspectSnapshotFile(snapshotFileOf(t, m), o)
	if want := m.View().Inspect(o); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

func TestSnapshotFileLargerThanMemory(t *testing.T) {
	m := NewMachine()
	for i := range 16 {
		mustSubmit(t, m, &kv.Set{Key: fmt.Sprint(i), Value: make([]byte, 512<<10)})
	}
	file := snapshotFileOf(t, m).Bytes()
	g := &loadGuard{}
	g.available = func() int64 { return memoryReserve + 4<<20 - g.read }
	if _, _, err := readSnapshotFile(bytes.NewReader(file), nil, readOptions{guard: g}); mvcc.CodeOf(err) != mvcc.TooLarge || g.read > 4<<20 {
		t.Errorf("loading ended after %d bytes with %v", g.read, err)
	}
	rows := 0
	_, v, err := readSnapshotFile(bytes.NewReader(file), nil, readOptions{scan: func(any, int) { rows++ }})
	if err != nil || rows != 16 || v.KV.Len() != 0 {
		t.Errorf("a scan must see 16 rows and keep none: saw %d, %v", rows, err)
	}
}

func TestRowsThatGrowWhenDecoded(t *testing.T) {
	large := library(t, &kv.Entry{Value: make([]byte, 2*maxRowValues)})
	growing := library(t, &catalog.Service{Tags: make([]string, maxRowValues)})
	if g := new(loadGuard); g.check(large) != nil || g.check(growing) == nil {
		t.Errorf("large value: %v; many values: %v", g.check(large), g.check(growing))
	}
}

func FuzzCountValues(f *testing.F) {
	f.Add([]byte("\xc9\xff\xff"), int64(-200))
	f.Add(make([]byte, 300), int64(1)<<40)
	f.Fuzz(func(t *testing.T, b []byte, n int64) {
		if got := canonical.CountValues(b); got > len(b) {
			t.Errorf("%d values in %d bytes", got, len(b))
		}
		values := []any{b, string(b), n, uint64(n), float64(n), float32(n), time.Unix(n>>8, 0), make([]bool, len(b))}
		if got, want := canonical.CountValues(library(t, values)), 1+len(values)+len(b); got != want {
			t.Errorf("counted %d values, want %d", got, want)
		}
	})
}

func TestTarHeaderOfTheLargestState(t *testing.T) {
	if err := tar.NewWriter(io.Discard).WriteHeader(fileHeader(archiveState, MaxSnapshotFileSize, time.Now())); err != nil {
		t.Error(err)
	}
}

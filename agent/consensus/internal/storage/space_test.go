package storage

import (
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	mebi        = 1 << 20
	testReserve = 64 * mebi
)

func TestAdmit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name            string
		free, total     int64 // MiB
		bytes, inFlight int   // MiB
		err             error
		want            string // text that the refusal must contain
	}{
		{"plenty", 100, 1000, 1, 1, nil, ""},
		{"just enough", 65, 1000, 1, 1, nil, ""},
		{"under the reserve", 60, 1000, 0, 0, nil, "too little disk space on server n1: /data/raft has 60 MiB free, and a reserve of 64 MiB is kept"},
		{"it would go under the reserve", 65, 1000, 2, 2, nil, "writes of 2.0 MiB are in progress"},
		{"others will go under the reserve", 100, 1000, 1, 40, nil, "writes of 40 MiB are in progress"},
		{"a small disk", 20, 40, 1, 1, nil, ""},
		{"a small disk is full", 9, 40, 0, 0, nil, "a reserve of 10 MiB"},
		{"no answer", 0, 0, 1, 1, errors.New("unknown"), ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := &spaceGuard{server: "n1", dir: "/data/raft", reserve: testReserve, measure: func(string) (Space, error) {
				return Space{c.free * mebi, c.total * mebi}, c.err
			}}
			err := r.admit(c.bytes*mebi, c.inFlight*mebi)
			switch {
			case c.want == "" && err != nil:
				t.Errorf("refused: %v", err)
			case c.want != "" && (!errors.Is(err, ErrFull) || !strings.Contains(err.Error(), c.want)):
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

// The free space is measured again only when the last measurement is old or used up.
func TestSpaceIsCached(t *testing.T) {
	checks := 0
	r := &spaceGuard{reserve: testReserve, measure: func(string) (Space, error) {
		checks++
		return Space{testReserve + 10*mebi, math.MaxInt64}, nil
	}}
	for range 100 {
		if err := r.admit(mebi, mebi); err != nil {
			t.Fatal(err)
		}
	}
	if checks < 10 || checks > 11 {
		t.Errorf("it was asked %d times for 100 MiB", checks)
	}
}

// A snapshot that runs out of space leaves nothing behind.
func TestUnfinishedSnapshotIsRemoved(t *testing.T) {
	for _, c := range []struct {
		name  string
		space int64 // bytes available to the snapshot
		end   func(sink raft.SnapshotSink, directory string) error
		want  error
	}{

		{"out of space", 3 * mebi, func(sink raft.SnapshotSink, _ string) error { return sink.Cancel() }, ErrFull},
		{"it cannot be finished", math.MaxInt32, func(sink raft.SnapshotSink, directory string) error {
			// Replace the metadata file with a directory, so that writing the metadata fails.
			path := filepath.Join(directory, snapshotMeta)
			return errors.Join(os.Remove(path), os.Mkdir(path, 0o700), sink.Close())
		}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			files, err := raft.NewFileSnapshotStoreWithLogger(dir, RetainedSnapshots, hclog.NewNullLogger())
			if err != nil {
				t.Fatal(err)
			}
			left := testReserve/logReserveShare + c.space
			s := &guardedSnapshots{SnapshotStore: files, dir: dir, guard: &spaceGuard{reserve: testReserve, measure: func(string) (Space, error) {
				left -= mebi
				return Space{left, math.MaxInt64}, nil
			}}}
			_, transport := raft.NewInmemTransport("a")
			sink, err := s.Create(1, 7, 3, raft.Configuration{}, 1, transport)
			if err == nil {
				_, err = io.CopyN(sink, zeros{}, 8*mebi)
			}
			if !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			if sink != nil {
				directory := filepath.Join(dir, snapshotDir, sink.ID()+snapshotUnfinished)
				if err := c.end(sink, directory); c.want == nil && err == nil {
					t.Error("it was finished")
				}
			}
			if rest, err := os.ReadDir(filepath.Join(dir, snapshotDir)); len(rest) != 0 || err != nil {
				t.Errorf("left behind: %v, %v", rest, err)
			}
		})
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

func TestRunningSnapshotClaimsSpace(t *testing.T) {
	s, err := Open(complete(Options{Dir: t.TempDir(), Reserve: testReserve, Logger: hclog.NewNullLogger(), DiskSpace: func(string) (Space, error) {
		return Space{testReserve + 3*mebi, math.MaxInt64}, nil
	}}))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	_, transport := raft.NewInmemTransport("a")
	// A snapshot that is being written reserves as much disk space as the previous snapshot took.
	// Only the second snapshot therefore makes the store reject a command.
	for i, c := range []struct {
		size int
		want error
	}{{2 * mebi, nil}, {1, ErrFull}, {1, nil}} {
		sink, err := s.Snapshots.Create(1, uint64(i+1), 1, raft.Configuration{Servers: []raft.Server{{ID: "a"}}}, 1, transport)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Admit(2*mebi, 2*mebi); !errors.Is(err, c.want) {
			t.Errorf("during snapshot %d: %v, want %v", i+1, err, c.want)
		}
		_, err = sink.Write(make([]byte, c.size))
		if err := errors.Join(err, sink.Close(), s.Admit(2*mebi, 2*mebi)); err != nil {
			t.Errorf("after snapshot %d: %v", i+1, err)
		}
	}
}

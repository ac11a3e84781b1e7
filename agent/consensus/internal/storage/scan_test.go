package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
)

// The parallel scan of a long log checks every command, and reports the first invalid one.
func TestLongLogIsCheckedWhole(t *testing.T) {
	t.Parallel()
	const entries = 5*scanBatchEntries + 7
	var all []*raft.Log
	var others []uint64
	for i := uint64(1); i <= entries; i++ {
		e := &raft.Log{Index: i, Term: 1, Data: binary.BigEndian.AppendUint64(nil, i)}
		if i%1000 == 3 {
			e.Type = raft.LogBarrier
			others = append(others, i)
		}
		all = append(all, e)
	}
	log := newLog(t, all)
	for _, from := range []uint64{1, 2, entries - 1, entries, entries + 1} {
		var seen atomic.Uint64
		l, err := scanLog(log, from, func([]byte) error { seen.Add(1); return nil })
		left := uint64(0)
		for _, other := range others {
			if other >= from {
				left++
			}
		}
		if err != nil || seen.Load() != entries+1-from-left {
			t.Errorf("from %d, %d entries were checked, %v", from, seen.Load(), err)
		}
		if want := uint64(entries); l.last != want {
			t.Errorf("from %d, the last is %d", from, l.last)
		}
	}
	for _, bad := range []uint64{1, scanBatchEntries, 3 * scanBatchEntries, entries} {
		_, err := scanLog(log, 1, func(data []byte) error {
			if binary.BigEndian.Uint64(data) >= bad {
				return errors.New("unknown")
			}
			return nil
		})
		if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("entry %d cannot be applied", bad)) {
			t.Errorf("bad from %d on: %v", bad, err)
		}
	}
}

// A command that is larger than a worker's batch is checked as a whole.
func TestLargeCommandsAreChecked(t *testing.T) {
	t.Parallel()
	var all []*raft.Log
	for i := range uint64(20) {
		all = append(all, &raft.Log{Index: i + 1, Data: append(make([]byte, 5*scanBatchBytes), byte(i))})
	}
	var seen [20]atomic.Bool
	_, err := scanLog(newLog(t, all), 1, func(data []byte) error {
		if len(data) == 5*scanBatchBytes+1 {
			seen[data[5*scanBatchBytes]].Store(true)
		}
		return nil
	})
	for i := range seen {
		if err != nil || !seen[i].Load() {
			t.Errorf("entry %d was not checked, %v", i+1, err)
		}
	}
}

// The scan reports missing and misplaced entries with their index.
func TestScanFindsInvalidEntries(t *testing.T) {
	type seen struct{ at, is uint64 } // each entry's data holds its own index
	for _, c := range []struct {
		name    string
		entries []seen
		want    string
	}{
		{"gap", []seen{{7, 7}, {8, 8}, {10, 10}}, "entry 9 cannot be read"},
		{"gap behind the snapshot", []seen{{2, 2}, {6, 6}}, "entry 5 cannot be read"},
		{"gap before", []seen{{2, 2}, {4, 4}, {5, 5}}, ""},
		{"order", []seen{{7, 7}, {8, 8}, {8, 8}}, "entry 8 comes after entry 8"},
		{"order before", []seen{{3, 3}, {2, 2}}, "entry 2 comes after entry 3"},
		{"index", []seen{{7, 7}, {8, 9}}, "entry 8 contains the index 9"},
		{"command before", []seen{{5, 5}, {6, 6}, {8, 8}}, "entry 6 cannot be applied"},
	} {
		l := newScan(5, func(data []byte) error {
			if c.name == "command before" && data[0] == 6 {
				return errors.New("unknown")
			}
			return nil
		})
		var err error
		for _, e := range c.entries {
			if err = l.entry(e.at, &raft.Log{Index: e.is, Data: []byte{byte(e.at)}}); err != nil {
				break
			}
		}
		err = l.finish(err)
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}

// newLog creates a log with the given entries.
func newLog(t testing.TB, entries []*raft.Log) walDir {
	t.Helper()
	f := newFiles(t)
	if err := errors.Join(f.log.StoreLogs(entries), f.log.Close()); err != nil {
		t.Fatal(err)
	}
	return f.directory
}

// scanLog scans a log, and checks its commands starting at the index from.
func scanLog(log walDir, from uint64, check func([]byte) error) (*scan, error) {
	l := newScan(from, check)
	_, _, err := log.read(l.stored)
	return l, l.finish(err)
}

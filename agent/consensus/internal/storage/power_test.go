package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/internal/sys/vfs/vfstest"
	"github.com/muster-sd/muster/internal/testenv"
)

// A torn write is discarded at every starting offset within a sector, even if its payload looks
// like frames.
func TestEveryTornWriteIsDiscarded(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, kind := range []uint64{0, frameEntry, frameIndex, frameCommit} {
		for shift := range sectorBytes / frameHeader {
			f := newFiles(t)
			f.store(1, 1, shift*frameHeader)
			list, _ := f.directory.list()
			info := list.Segments[0]
			before, _ := os.ReadFile(f.directory.path(info))
			frames := bytes.Repeat(binary.LittleEndian.AppendUint64(nil, kind|40<<32), 100)
			var batch []*raft.Log
			for i := range uint64(2) {
				batch = append(batch, &raft.Log{Index: 2 + i, Term: 1, Data: frames[(shift+int(i))%frameHeader:]})
			}
			if err := f.log.StoreLogs(batch); err != nil {
				t.Fatal(err)
			}
			after, _ := os.ReadFile(f.directory.path(info))
			first, last := written(before)/sectorBytes, (written(after)-1)/sectorBytes
			for lost := 1; lost < 1<<(last-first+1); lost++ {
				data := slices.Clone(after)
				for sector := first; sector <= last; sector++ {
					if at := sector * sectorBytes; lost>>(sector-first)&1 != 0 {
						copy(data[at:at+sectorBytes], before[at:])
					}
				}
				if end, err := readSegment(data, info, 1<<62, nil); err != nil || end.last != 1 {
					t.Fatalf("payload kind %d, shift %d, lost sectors %b: last entry %d, %v", kind, shift, lost, end.last, err)
				}
			}
		}
	}
}

// TestPowerCutsLoseNothing interleaves appends, truncations, failed syncs, process crashes and
// power cuts. An entry counts as acknowledged once an append returns or a restart has found it.
func TestPowerCutsLoseNothing(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for seed := range uint64(40) {
		random, disk := rand.New(rand.NewPCG(seed, 0)), new(vfstest.Disk)
		directory := walDir{fs: disk, dir: t.TempDir(), size: smallSegment}
		var acknowledged []string // element i holds the data of entry i+1
		if log, err := openWAL(directory, hclog.NewNullLogger()); err != nil || log.Close() != nil {
			t.Fatal(err)
		}
		for round := range 12 {
			disk.Before = nil
			log, found, err := reopenLog(t, directory)
			if err != nil || len(found) < len(acknowledged) || !slices.Equal(found[:len(acknowledged)], acknowledged) {
				t.Fatalf("seed %d, round %d: found %d of %d acknowledged entries, %v", seed, round, len(found), len(acknowledged), err)
			}
			acknowledged = found
			failing, crashAt, calls := random.Int64N(30), random.Int64N(30), new(atomic.Int64)
			disk.Before = func(string) error {
				if n := calls.Add(1); n == failing || n > crashAt {
					return errDisk
				}
				return nil
			}
			for calls.Load() <= crashAt {
				if keep := len(acknowledged) - 1 - random.IntN(3); keep > 0 && random.IntN(4) == 0 {
					last := len(acknowledged)
					acknowledged = acknowledged[:keep]
					for log.DeleteRange(uint64(keep+1), uint64(last)) != nil && calls.Load() <= crashAt {
					}
					continue
				}
				text := fmt.Sprintf("%d %*d", round, random.IntN(smallSegment/4), calls.Load())
				if log.StoreLog(entry(uint64(len(acknowledged)+1), text)) == nil {
					acknowledged = append(acknowledged, text)
				}
			}
			_ = log.Close()
			if random.IntN(2) == 0 {
				if err := disk.CutPower(random); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
}

// reopenLog starts the log as Open does, and returns the data of its entries.
func reopenLog(t *testing.T, directory walDir) (log *walStore, entries []string, err error) {
	_, repair, err := directory.scan(t.TempDir(), nil)
	if err == nil {
		err = errors.Join(repair(hclog.NewNullLogger()), directory.fs.SyncDir(directory.dir))
	}
	if err == nil {
		log, err = openWAL(directory, hclog.NewNullLogger())
	}
	if err != nil {
		return nil, nil, err
	}
	last, err := log.LastIndex()
	for index := uint64(1); index <= last && err == nil; index++ {
		var e raft.Log
		err = log.GetLog(index, &e)
		entries = append(entries, string(e.Data))
	}
	return log, entries, err
}

func TestOpenSyncsWhatACrashLeft(t *testing.T) {
	disk := new(vfstest.Disk)
	options := complete(Options{Dir: t.TempDir(), FS: disk, Logger: hclog.NewNullLogger()})
	s, err := Open(options)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.Stable.SetUint64(keyCurrentTerm, 1), s.Log.StoreLog(entry(1, "a"))); err != nil {
		t.Fatal(err)
	}
	var crashed atomic.Bool
	disk.Before = func(operation string) error {
		if crashed.CompareAndSwap(false, operation == "sync"); crashed.Load() {
			return errDisk
		}
		return nil
	}
	_, _ = s.Log.StoreLog(entry(2, "b")), s.Close()
	disk.Before = nil
	if s, err = Open(options); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if unsynced := disk.Unsynced(); s.Found.LastIndex != 2 || len(unsynced) > 0 {
		t.Errorf("the log ends with entry %d, and %v can still be lost", s.Found.LastIndex, unsynced)
	}
}

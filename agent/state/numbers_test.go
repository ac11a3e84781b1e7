package state

import (
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

func TestNextShortNumber(t *testing.T) {
	const year = 365 * 24 * 3600 * 100_000 // the steps from the start of 2026 until today
	startOf := func(year int) int64 { return time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli() }
	for _, c := range []struct {
		name string
		last uint64
		at   int64
		want uint64
	}{
		{"the date is higher", 70_000, today, year},
		{"a millisecond later", year + 99, today + 1, year + 100},
		{"the clock is behind", year, today, year + numberGap},
		{"the clock is before 2026", 7, startOf(2025), uint64(startOf(2025)) * 1000},
		{"the last year with 14 digits", 7, startOf(2057), 97_830_720_000_000},
		{"short numbers have run out", 7, startOf(2058), uint64(startOf(2058)) * 1000},
	} {
		if got := nextShortNumber(c.last, c.at); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

func TestShortNumbers(t *testing.T) {
	restoredBefore := func(t *testing.T) *logged {
		l := newLogged(t, today)
		l.do(&Restore{})
		return l
	}
	longRevision := machineWithStores(t).View()
	tx := longRevision.begin(newRowEncoder(), longRevision.Index+1, today)
	tx.Etcd().ContinueAt(shortLimit)
	longRevision = tx.commit()
	for _, c := range []struct {
		name      string
		into      *logged
		backup    *View
		asked     bool // the value of Restore.ShortNumbers
		wantShort bool
	}{
		{"a new entry", newLogged(t, today), machineWithStores(t).View(), true, true},
		{"a released entry", newLogged(t, today), machineWithStores(t).View(), false, false},
		{"the state has a long index", restoredBefore(t), machineWithStores(t).View(), true, false},
		{"the snapshot has a long index", newLogged(t, today), restoredBefore(t).View(), true, false},
		{"the snapshot has a long revision", newLogged(t, today), longRevision, true, false},
	} {
		l := c.into
		l.at = tomorrow
		l.do(&RecordProtocol{Version: BaseVersion})
		restore := l.upload("u", c.backup)
		restore.Etcd, restore.ZooKeeper, restore.ShortNumbers = true, true, c.asked
		if result := l.do(restore); !result.OK {
			t.Fatalf("%s: %+v", c.name, result)
		}
		want := uint64(tomorrow) * 1000
		if zxid := uint64(l.View().Znodes.Zxid()); zxid < want {
			t.Errorf("%s: the zxid is %d, want at least %d", c.name, zxid, want)
		}
		if c.wantShort {
			want = uint64(tomorrow-shortEpoch) * stepsPerMillisecond
		}
		if v := l.View(); v.Index != want || uint64(v.Etcd.Revision()) != want {
			t.Errorf("%s: the index is %d and the revision %d, want %d", c.name, v.Index, v.Etcd.Revision(), want)
		}
		protocol := BaseVersion
		if c.asked {
			protocol = ShortNumbersVersion
		}
		if needed, _ := l.MinProtocol(); l.View().Protocol() != protocol || needed != protocol {
			t.Errorf("%s: protocol %d is recorded and %d needed, want %d", c.name, l.View().Protocol(), needed, protocol)
		}
		if needed, cause := l.View().Portable().MinProtocol(); needed > BaseVersion {
			t.Errorf("%s: a snapshot file needs protocol %d for %s", c.name, needed, cause)
		}
		l.do(&kv.Set{Key: "after"})
		l.checkRestarts()
	}
}

// A server of an earlier release must stop at a restore with short numbers, because it would
// ignore the field and diverge.
func TestShortNumbersNeedProtocol13(t *testing.T) {
	for _, short := range []bool{false, true} {
		entry, err := Encode(&Restore{ShortNumbers: short}, today, mvcc.Origin{})
		if err != nil {
			t.Fatal(err)
		}
		version, err := Needs(nil).Of(entry)
		if err != nil || (version == ShortNumbersVersion) != short || (entry[1] > formatExpect) != short {
			t.Errorf("short numbers %t: protocol %d, format %d, error %v", short, version, entry[1], err)
		}
	}
	l := newLogged(t, today)
	if l.do(&Restore{Upload: "unknown", ShortNumbers: true}).OK {
		t.Fatal("an unknown upload was restored")
	}
	if needed, _ := l.MinProtocol(); needed != ShortNumbersVersion {
		t.Errorf("a log with a refused entry needs protocol %d", needed)
	}
}

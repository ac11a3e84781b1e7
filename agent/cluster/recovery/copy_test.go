package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// runAt runs a server's Monitor at an address for a minute, and returns its error. If hasLeader is
// true, the server has a leader from the tenth second on.
func runAt(t *testing.T, dir Dir, address string, hasLeader bool, pool Pool, status outsideFunc) error {
	began := time.Now()
	m := (&fakeServer{
		dir: dir, pool: pool, address: address, outside: status,
		hasLeader: func() bool { return hasLeader && time.Since(began) >= 10*time.Second }, voters: []string{"a"},
	}).monitor()
	m.Load(time.Time{}, time.Time{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return m.Run(ctx)
}

func TestFindOriginalAtTheStart(t *testing.T) {
	for name, c := range map[string]struct {
		recorded string
		running  map[string]Status
		stops    bool
	}{
		"a copy":                   {"old", map[string]Status{"old": {Account: Account{Address: "old"}}}, true},
		"a move":                   {"old", nil, false},
		"the original":             {"new", map[string]Status{"old": {}, "new": {}}, false},
		"no record":                {"", map[string]Status{"": {}, "old": {}}, false},
		"two addresses of a host":  {"old", map[string]Status{"old": {Account: Account{Address: "new"}}}, false},
		"the ID at another server": {"old", map[string]Status{"third": {}}, false},
	} {
		dir := Dir(t.TempDir())
		if err := dir.storeAddress(c.recorded, nil); err != nil {
			t.Fatal(err)
		}
		if got := dir.FindOriginal(t.Context(), "a", "new", statusFrom(c.running)); (got != nil) != c.stops {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// A server's data is used at the address "first" from second 0, at "second" from second 60, and at
// "third" from second 120. The server then meets another process with its node ID, and must stop
// only if it is the copy.
func TestMonitorStopsOnlyACopy(t *testing.T) {
	for name, c := range map[string]struct {
		at                                string
		started                           int // the second at which that server started
		leaderless, ownLeaderless, notMet bool
		stops                             bool
	}{
		"the original":                        {at: "second", started: 100, stops: true},
		"the original of an earlier move":     {at: "first", started: 0, stops: true},
		"an old host that has returned":       {at: "second", started: 125},
		"the host before that":                {at: "first", started: 100},
		"an old host that was cut off":        {at: "second", started: 100, leaderless: true},
		"a copy of this server":               {at: "fourth", started: 0},
		"no contact in gossip":                {at: "second", started: 100, notMet: true},
		"before this server has had a leader": {at: "first", started: 125, leaderless: true, ownLeaderless: true, stops: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := Dir(t.TempDir())
			synctest.Test(t, func(t *testing.T) {
				status := func(_ context.Context, address string) (s Status, err error) {
					if address != c.at || time.Now().Before(second(140)) {
						return s, errSilent
					}
					if !c.leaderless {
						s.Leader = "b"
					}
					s.Account = Account{Address: address, Uptime: time.Since(second(c.started))}
					return s, nil
				}
				var err error
				for _, address := range []string{"first", "second", "third"} {
					err = errors.Join(err, runAt(t, dir, address, !c.ownLeaderless, fakePool{sharesID: !c.notMet}, status))
				}
				copied, stopped := errors.AsType[*CopyError](err)
				if stopped != c.stops || (dir.CheckCopy() != nil) != c.stops || stopped && (!strings.Contains(copied.Error(), "running at "+c.at+" with the same node ID.") || copied.Error() != dir.CheckCopy().Error()) {
					t.Errorf("it ends with %v, and starts with %v", err, dir.CheckCopy())
				}
			})
		})
	}
}

// A server starts with index 100 at the address "old", and later meets a process with its node ID
// at "new". It must stop only if its own data is outdated.
func TestMonitorStopsOnlyOutdatedData(t *testing.T) {
	moved := func(from string, index uint64, before time.Duration) map[string]Move {
		return map[string]Move{from: {Index: index, Age: before}}
	}
	hourAgo := moved("old", 100, time.Hour)
	const late = maxOutdatedTime + time.Minute
	for name, c := range map[string]struct {
		recorded   string          // the address of the data before the start
		moves      map[string]Move // the other process's moves, with their ages at this server's start
		meet       time.Duration
		own, other uint64 // the last log indexes of this server and of the other process
		// These fields describe the other process with this server's node ID. leaderless is set if
		// it has no leader, and startsLater if it starts only when the two meet.
		leaderless, startsLater bool
		ownLeader, stops        bool
	}{
		"the old host of a move":           {recorded: "old", moves: hourAgo, own: 105, other: 900, stops: true},
		"a move without later writes":      {recorded: "old", moves: hourAgo, own: 105, other: 105, stops: true},
		"a backup from before the move":    {recorded: "first", moves: moved("first", 500, time.Hour), own: 105, other: 900, stops: true},
		"the twin boots later":             {recorded: "old", moves: hourAgo, meet: time.Minute, own: 150, other: 900, startsLater: true},
		"long without a leader":            {recorded: "old", moves: hourAgo, meet: late, own: 100, other: 900, startsLater: true, stops: true},
		"long with a leader":               {recorded: "old", moves: hourAgo, meet: late, own: 100, other: 900, ownLeader: true},
		"long in service":                  {recorded: "old", moves: hourAgo, meet: late, own: 101, other: 900},
		"more entries than the twin":       {recorded: "old", moves: hourAgo, own: 901, other: 900},
		"an original that has continued":   {recorded: "old", moves: moved("old", 99, time.Hour), own: 105, other: 900},
		"an original that started earlier": {recorded: "old", moves: moved("old", 100, -time.Second), meet: time.Minute, own: 105, other: 900},
		"a twin without a leader":          {recorded: "old", moves: hourAgo, own: 105, other: 900, leaderless: true},
		"a twin from another address":      {recorded: "old", moves: moved("first", 100, time.Hour), own: 105, other: 900},
		"a twin that has not moved":        {recorded: "old", own: 105, other: 900},
		"no record of the address":         {moves: hourAgo, own: 105, other: 900},
	} {
		t.Run(name, func(t *testing.T) {
			dir := Dir(t.TempDir())
			if err := dir.storeAddress(c.recorded, nil); err != nil {
				t.Fatal(err)
			}
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				m := (&fakeServer{
					dir: dir, pool: fakePool{sharesID: true, twins: []string{"new"}}, address: "old",
					hasLeader: func() bool { return c.ownLeader }, opened: 100, last: c.own,
					voters: []string{"a"},
					outside: func(_ context.Context, address string) (Status, error) {
						if address != "new" || time.Since(began) < c.meet {
							return Status{}, errSilent
						}
						s := Status{Leader: "a", LastIndex: c.other, Account: Account{Address: "new", Uptime: 24 * time.Hour, Moves: map[string]Move{}}}
						if c.startsLater {
							s.Account.Uptime = time.Since(began) - c.meet
						}
						if c.leaderless {
							s.Leader = ""
						}
						for from, move := range c.moves {
							s.Account.Moves[from] = Move{Index: move.Index, Age: move.Age + time.Since(began)}
						}
						return s, nil
					},
				}).monitor()
				m.Load(time.Time{}, time.Time{})
				ctx, cancel := context.WithTimeout(t.Context(), c.meet+time.Minute)
				defer cancel()
				err := m.Run(ctx)
				if (err != nil) != c.stops || c.stops && (!strings.Contains(err.Error(), "at new with the same node ID and newer data") || err.Error() != dir.CheckCopy().Error()) {
					t.Errorf("it ends with %v, and starts with %v", err, dir.CheckCopy())
				}
			})
		})
	}
}

func TestAccountHasTheIndexOfEachCompletedMove(t *testing.T) {
	dir := Dir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		for _, run := range []struct {
			address   string
			opened    uint64
			hasLeader bool
			want      map[string]Move // the moves that the server must report after a minute
		}{
			{"first", 0, true, nil},
			{"second", 10, false, nil},
			{"second", 10, true, map[string]Move{"first": {10, time.Minute}}},
			{"second", 20, true, map[string]Move{"first": {10, 2 * time.Minute}}},
			{"third", 30, true, map[string]Move{"first": {10, 3 * time.Minute}, "second": {30, time.Minute}}},
			{"first", 40, true, map[string]Move{"second": {30, 2 * time.Minute}, "third": {40, time.Minute}}},
		} {
			m := (&fakeServer{
				dir: dir, pool: fakePool{}, address: run.address, opened: run.opened,
				hasLeader: func() bool { return run.hasLeader }, voters: []string{"a"},
			}).monitor()
			m.Load(time.Time{}, time.Time{})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			err := m.Run(ctx)
			cancel()
			if got := m.Account().Moves; err != nil || !maps.Equal(got, run.want) {
				t.Errorf("%+v: got %v, %v", run, got, err)
			}
		}
	})
}

func TestArrived(t *testing.T) {
	dir := Dir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		for _, run := range []struct {
			address   string
			hasLeader bool
			step      time.Duration // the error of the wall clock
			want      time.Duration // after the server has run for a minute
		}{
			{"first", true, 0, 0},
			{"first", true, 0, 0},
			{"second", false, 0, time.Minute},
			{"second", true, 0, time.Minute},
			{"second", true, 0, 2 * time.Minute},
			{"second", true, -time.Hour, 1},
			{"third", true, 0, time.Minute},
			{"third", false, 0, 2 * time.Minute},
		} {
			m := (&fakeServer{
				dir: dir, pool: fakePool{}, address: run.address, now: func() time.Time { return time.Now().Add(run.step) },
				hasLeader: func() bool { return run.hasLeader }, voters: []string{"a"},
			}).monitor()
			m.Load(time.Time{}, time.Time{})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			err := m.Run(ctx)
			cancel()
			if got := m.Arrived(); err != nil || got != run.want {
				t.Errorf("%+v: got %v, %v", run, got, err)
			}
		}
	})
}

func TestOnlyTheLatestMovesAreKept(t *testing.T) {
	dir := Dir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		for n := range maxMoves + 2 {
			if err := runAt(t, dir, fmt.Sprint(n), true, fakePool{}, nil); err != nil {
				t.Fatal(err)
			}
		}
		if got := dir.readMoves(fmt.Sprint(maxMoves + 1)); len(got) != maxMoves || !got["0"].IsZero() {
			t.Errorf("got %v", got)
		}
	})
}

func TestCopyErrorNamesItsFile(t *testing.T) {
	for _, file := range []string{copyFile, refusedFile} {
		dir := Dir(t.TempDir())
		if err := errors.Join(os.WriteFile(dir.path(file), nil, 0o600), dir.storeAddress("old", nil)); err != nil {
			t.Fatal(err)
		}
		if err := dir.CheckCopy(); err == nil || !strings.Contains(err.Error(), "delete "+dir.path(file)) {
			t.Errorf("%s: got %v", file, err)
		}
		err := dir.Forget()
		if _, moved := dir.MovedFrom("new"); err != nil || moved || dir.CheckCopy() != nil {
			t.Errorf("%s: the records outlast a recovery: %v", file, err)
		}
	}
}

func TestArrivedIgnoresClockSteps(t *testing.T) {
	dir := Dir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		var step time.Duration
		m := (&fakeServer{dir: dir, address: "second", now: func() time.Time { return time.Now().Add(step) }, hasLeader: func() bool { return true }}).monitor()
		if err := dir.storeAddress("first", nil); err != nil {
			t.Fatal(err)
		}
		m.Load(time.Time{}, time.Time{})
		m.recordAddress(t.Context())
		time.Sleep(time.Minute)
		step = time.Hour
		if got := m.Arrived(); got != time.Minute {
			t.Errorf("got %v, want a minute", got)
		}
	})
}

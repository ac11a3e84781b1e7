package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// runAt runs a server at an address for a minute, with a leader from the tenth second on, or without. It returns the error of the monitor.
func runAt(t *testing.T, dir Dir, address string, hasLeader bool, pool Pool, status AddressFunc) error {
	began := time.Now()
	m := &Monitor{
		Dir: dir, Pool: pool, Address: address, StatusAt: status, Now: time.Now, Logger: discard,
		HasLeader: func() bool { return hasLeader && time.Since(began) >= 10*time.Second }, Voters: func() []string { return []string{"a"} },
	}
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
		"a copy":                   {"old", map[string]Status{"old": {Account: &Account{Address: "old"}}}, true},
		"a copy of release 0.9":    {"old", map[string]Status{"old": {}}, true},
		"a move":                   {"old", nil, false},
		"the original":             {"new", map[string]Status{"old": {}, "new": {}}, false},
		"no record":                {"", map[string]Status{"": {}, "old": {}}, false},
		"two addresses of a host":  {"old", map[string]Status{"old": {Account: &Account{Address: "new"}}}, false},
		"the ID at another server": {"old", map[string]Status{"third": {}}, false},
	} {
		dir := Dir(t.TempDir())
		if err := dir.noteAddress(c.recorded, nil); err != nil {
			t.Fatal(err)
		}
		if got := dir.FindOriginal(t.Context(), "new", AddressFunc(statusFrom(c.running))); (got != nil) != c.stops {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// The data runs at "first" from second 0, at "second" from 60, and at "third" from 120. Then it meets a server with its ID.
func TestMonitorStopsOnlyACopy(t *testing.T) {
	for name, c := range map[string]struct {
		at                                    string
		started                               int // the second at which that server started
		leaderless, ownLeaderless, notMet, v9 bool
		stops                                 bool
	}{
		"the original":                        {at: "second", started: 100, stops: true},
		"the original of an earlier move":     {at: "first", started: 0, stops: true},
		"an old host that has returned":       {at: "second", started: 125},
		"the host before that":                {at: "first", started: 100},
		"an old host that was cut off":        {at: "second", started: 100, leaderless: true},
		"a copy of this server":               {at: "fourth", started: 0},
		"an unknown uptime":                   {at: "second", v9: true},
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
					if s.Account = new(Account); !c.v9 {
						s.Account = &Account{Address: address, Uptime: time.Since(second(c.started))}
					}
					return s, nil
				}
				var err error
				for _, address := range []string{"first", "second", "third"} {
					err = errors.Join(err, runAt(t, dir, address, !c.ownLeaderless, fakePool{sharesID: !c.notMet}, status))
				}
				copied, stopped := errors.AsType[*CopyError](err)
				if stopped != c.stops || (dir.CheckCopy() != nil) != c.stops || stopped && (copied.Original != c.at || copied.Error() != dir.CheckCopy().Error()) {
					t.Errorf("it ends with %v, and starts with %v", err, dir.CheckCopy())
				}
			})
		})
	}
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
		if err := errors.Join(os.WriteFile(dir.path(file), nil, 0o600), dir.noteAddress("old", nil)); err != nil {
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

package recovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
)

var (
	errSilent = errors.New("no response")
	discard   = slog.New(slog.DiscardHandler)
	epoch     = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) // the time at which virtual time begins
)

func second(n int) time.Time { return epoch.Add(time.Duration(n) * time.Second) }

// during returns one outage for each pair of arguments, which give its start and end in seconds.
func during(seconds ...int) (list Outages) {
	for pair := range slices.Chunk(seconds, 2) {
		list = append(list, Outage{second(pair[0]), second(pair[1])})
	}
	return list
}

func without(leader string, seconds ...int) Status {
	return Status{Cluster: "old", Leader: leader, Account: Account{Outages: during(seconds...)}}
}

func server(id string, tags ...string) gossip.Member {
	m := gossip.Member{Name: "node-" + id, ID: id, Status: gossip.Alive, Tags: map[string]string{}}
	for pair := range slices.Chunk(tags, 2) {
		m.Tags[pair[0]] = pair[1]
	}
	return m
}

func TestCommon(t *testing.T) {
	for name, c := range map[string]struct {
		voters string
		others map[string]Status
		want   Outages
		proven bool
	}{
		"only voter":            {"a", nil, during(10, 50), true},
		"one of two":            {"a b", nil, during(10, 50), true},
		"one of three":          {"a b c", nil, during(10, 50), false},
		"two of three":          {"a b c", map[string]Status{"b": without("", 0, 20, 40, 60)}, during(10, 20, 40, 50), true},
		"two of five":           {"a b c d e", map[string]Status{"b": without("", 0, 60)}, during(10, 50), false},
		"one had a leader":      {"a b c", map[string]Status{"b": without("", 0, 60), "c": without("c")}, nil, true},
		"a non-voter's witness": {"a b c", map[string]Status{"x": without("", 0, 30)}, during(10, 30), false},
		"no configuration":      {"", nil, during(10, 50), false},
	} {
		if got, proven := commonOutages(during(10, 50), "a", strings.Fields(c.voters), c.others); !slices.Equal(got, c.want) || proven != c.proven {
			t.Errorf("%s: got %v, %t", name, got, proven)
		}
	}
	if got, _ := commonOutages(Outages{{To: second(5)}}, "a", []string{"a"}, nil); len(got) > 0 {
		t.Errorf("the time before the first leader counts: %v", got)
	}
}

func TestNewest(t *testing.T) {
	for name, c := range map[string]struct {
		a, b Rank
		want string
	}{
		"term before index":  {Rank{Term: 3, Index: 5}, Rank{Term: 2, Index: 9, At: 9}, "a"},
		"index":              {Rank{Term: 2, Index: 9}, Rank{Term: 2, Index: 5}, "a"},
		"a tie":              {Rank{Term: 2, Index: 5}, Rank{Term: 2, Index: 5}, "b"},
		"snapshots":          {Rank{Snapshot: true, Index: 9}, Rank{Snapshot: true, Index: 5, At: 9}, "a"},
		"an older snapshot":  {Rank{Term: 1, Index: 5, At: 9}, Rank{Snapshot: true, Index: 9, At: 9}, "a"},
		"a newer snapshot":   {Rank{Term: 1, Index: 9, At: 5}, Rank{Snapshot: true, Index: 5, At: 9}, "b"},
		"an empty server":    {Rank{Snapshot: true, Index: 1}, Rank{}, "a"},
		"only empty servers": {},
	} {
		if got := newest(map[string]Rank{"a": parseRank(c.a.tag()), "b": parseRank(c.b.tag())}); got != c.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func FuzzParseRank(f *testing.F) {
	f.Add(Rank{Term: 1, Index: 2, At: 3}.tag())
	f.Fuzz(func(t *testing.T, tag string) {
		if r := parseRank(tag); parseRank(r.tag()) != r {
			t.Errorf("%q is %+v", tag, r)
		}
	})
}

func TestTurn(t *testing.T) {
	const family = "0123456789abcdef"
	recovered := func(id string, at int) gossip.Member {
		return server(id, gossip.ClusterTag, fmt.Sprintf("00000000%08x%s", at, family), gossip.PredecessorTag, family+family)
	}
	prepared := func(index uint64, begun bool) gossip.Member {
		return server("b", gossip.RecoveringTag, Rank{Term: 1, Index: index, begun: begun}.tag())
	}
	leads := func(m gossip.Member, voters ...string) map[string]Status {
		return map[string]Status{m.ID: {Cluster: m.Tags[gossip.ClusterTag], Leader: m.ID, Voters: voters, LastIndex: 9}}
	}
	type pool = []gossip.Member
	later, earlier, ordinary := recovered("b", 200), recovered("b", 50), server("b", gossip.ClusterTag, family+family)
	voter := Status{Voters: []string{"a", "b", "c"}, LastIndex: 9}
	for name, c := range map[string]struct {
		listed      string
		first, then pool // then replaces first after a second, unless it is nil
		status      map[string]Status
		outcome     Outcome
		wait        Wait
	}{
		"alone":                    {},
		"older data elsewhere":     {first: pool{prepared(4, false)}},
		"one leaderless voter":     {first: pool{ordinary}, status: map[string]Status{"b": voter}},
		"a listed empty server":    {listed: "a b", first: pool{server("b")}, status: map[string]Status{"b": {}}},
		"newer data that has gone": {first: pool{prepared(6, false)}, then: pool{}},
		"newer data":               {first: pool{prepared(6, false)}, wait: waitNewer.on("node-b")},
		"a begun recovery":         {first: pool{prepared(4, true)}, wait: waitNewer.on("node-b")},
		"a silent server":          {first: pool{ordinary}, wait: waitSilent.on("node-b")},
		"a follower":               {first: pool{ordinary}, status: map[string]Status{"b": {Cluster: family + family, Leader: "c"}}, wait: waitLeader.on("node-b")},
		"a quorum":                 {first: pool{ordinary, server("c")}, status: map[string]Status{"b": voter, "c": voter}, wait: waitQuorum.on("node-b", "node-c")},
		"a missing server":         {listed: "a b", wait: waitListed.on("b")},
		"a listed server, no file": {listed: "a b", first: pool{ordinary}, status: map[string]Status{"b": voter}, wait: waitListed.on("node-b")},
		"a leader":                 {listed: "a b", first: pool{ordinary}, status: leads(ordinary), outcome: Cancel},
		"an unlisted recovery":     {first: pool{later}, status: leads(later), outcome: Cancel},
		"a listed recovery":        {listed: "a b", first: pool{later}, status: leads(later), outcome: Yield},
		"an earlier recovery":      {listed: "a b", first: pool{earlier}, status: leads(earlier), outcome: Cancel},
		"its own cluster":          {listed: "a b", first: pool{later}, status: leads(later, "a", "b"), outcome: Cancel},
		"newer data that won":      {first: pool{prepared(6, false)}, then: pool{later}, status: leads(later), outcome: Yield},
		"newer data that canceled": {first: pool{prepared(6, false)}, then: pool{ordinary}, status: leads(ordinary), outcome: Cancel},
		"older data that won":      {first: pool{prepared(4, true)}, then: pool{later}, status: leads(later), outcome: Cancel},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				searching, members := make(chan struct{}), &turnPool{first: c.first, then: c.then}
				close(searching)
				var log strings.Builder
				turn := &Turn{
					ID: "a", Rank: Rank{Term: 1, Index: 5, At: 100}, Listed: strings.Fields(c.listed), Pool: members, Inspector: statuses(c.status), Searching: searching,
					Logger: slog.New(slog.NewTextHandler(&log, nil)),
				}
				ctx, cancel := context.WithTimeout(t.Context(), repeatInterval*3/2)
				defer cancel()
				outcome, _, err := turn.Await(ctx)
				switch {
				case c.wait != Wait{}:
					if err == nil || turn.Waiting() != c.wait || strings.Count(log.String(), c.wait.Reason) != 2 {
						t.Errorf("got %v, and waits for %+v; the log is:\n%s", err, turn.Waiting(), &log)
					}
				case err != nil || outcome != c.outcome:
					t.Errorf("got %v, %v; waits for %+v", outcome, err, turn.Waiting())
				case outcome == Recover && (time.Since(epoch) < searchTime || !parseRank(members.tag).begun):
					t.Errorf("it recovers after %v, with the tag %q", time.Since(epoch), members.tag)
				}
			})
		})
	}
}

// fakePool is a gossip pool in which a server of a recovered cluster appears at the 20th second.
type fakePool struct {
	fellows   []gossip.Member
	successor gossip.ForeignServer
	sharesID  bool
	twins     []string
}

func (p fakePool) Duplicates() []string     { return p.twins }
func (p fakePool) SharesID() bool           { return p.sharesID }
func (fakePool) Self() gossip.Member        { return server("a", gossip.ClusterTag, "old") }
func (p fakePool) Servers() []gossip.Member { return p.fellows }
func (p fakePool) ForeignServers() []gossip.ForeignServer {
	if time.Now().Before(second(20)) {
		return nil
	}
	return []gossip.ForeignServer{p.successor}
}

// TestMonitor checks when a server stops for a recovered cluster. The server starts at second 0,
// and last had a leader at second -100. The other cluster was recovered at second -50.
func TestMonitor(t *testing.T) {
	const never = 1000
	type others = map[string]Status
	for name, c := range map[string]struct {
		leaderAt, leaderUntil int
		others                others
		silent, earlier       bool
		skew                  int // the current error of the other cluster's clock
		age                   time.Duration
		stopsAt               int
	}{
		"a leaderless quorum":         {leaderAt: never, others: others{"b": without("", -100, never)}, stopsAt: 20},
		"a quorum with a leader":      {leaderAt: 2, leaderUntil: never, others: others{"b": without("a", -100, 2)}, stopsAt: 20},
		"alone":                       {leaderAt: never, stopsAt: 25},
		"alone, with a silent server": {leaderAt: never, silent: true},
		"alone, but a leader exists":  {leaderAt: never, others: others{"b": {Leader: "c"}}},
		"the cluster kept its leader": {leaderAt: never, others: others{"b": without("", -10, never)}},
		"it has caught up":            {leaderAt: 2, leaderUntil: never, others: others{"b": without("b")}},
		"it had caught up":            {leaderAt: 2, leaderUntil: 4},
		"an earlier history":          {leaderAt: never, earlier: true},
		"a slow clock":                {leaderAt: 2, leaderUntil: never, others: others{"b": without("a", -100, 2)}, skew: -60},
		"a fast clock":                {leaderAt: never, skew: 60},
		"a corrected clock":           {leaderAt: 2, leaderUntil: never, others: others{"b": without("a", -100, 2)}, age: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			dir := Dir(t.TempDir())
			synctest.Test(t, func(t *testing.T) {
				pool := fakePool{successor: gossip.ForeignServer{Name: "new", Cluster: "new", Successor: !c.earlier, Recovered: second(-50)}}
				if len(c.others) > 0 || c.silent {
					pool.fellows = []gossip.Member{server("b", gossip.ClusterTag, "old")}
				}
				s := &fakeServer{
					dir: dir, pool: pool, others: c.others,
					hasLeader: func() bool { return time.Now().After(second(c.leaderAt)) && time.Now().Before(second(c.leaderUntil)) },
					voters:    []string{"a", "b", "c"},
					outside: func(context.Context, string) (Status, error) {
						return Status{Cluster: "new", Now: time.Now().Add(time.Duration(c.skew) * time.Second), Account: Account{Age: c.age}}, nil
					},
				}
				m := s.monitor()
				m.Load(second(-100), time.Time{})
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				_, stopped := errors.AsType[*ReplacedError](m.Run(ctx))
				if at := int(time.Since(epoch).Seconds()); stopped != (c.stopsAt > 0) || stopped && at != c.stopsAt || s.notified != stopped || dir.Replaced() != stopped {
					t.Errorf("stopped: %t at second %d, notified: %t, recorded: %t", stopped, at, s.notified, dir.Replaced())
				}
				if err := dir.CheckReplaced(ctx, nil, nil); stopped && strings.Contains(err.Error(), "may have acknowledged writes") != (c.leaderAt != never) {
					t.Errorf("the next start fails with: %v", err)
				}
				if led := dir.LastLeader(); c.leaderUntil == never && led.Before(time.Now().Add(-tick)) || c.leaderAt == never && !led.Equal(second(-100)) {
					t.Errorf("the last leader is noted at %v", led)
				}
			})
		})
	}
}

func TestAccount(t *testing.T) {
	dir := Dir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		empty, founder := (&fakeServer{dir: dir}).monitor(), new(fakeServer).monitor()
		empty.Load(time.Time{}, time.Time{})
		founder.Load(time.Now(), time.Now())
		time.Sleep(time.Minute)
		if got := founder.Account(); got.Age != time.Minute {
			t.Errorf("the server that recovered reports %+v", got)
		}
		if got := empty.Account(); got.Age != 0 || !got.Outages.contains(second(-1e6)) || !dir.LastLeader().IsZero() {
			t.Errorf("an empty server reports %+v, and a leader at %v", got, dir.LastLeader())
		}
	})
}

// The server has a leader from second 10 on, and is asked at second 60.
func TestLed(t *testing.T) {
	for name, c := range map[string]struct {
		leaderless Outages
		step       time.Duration // by how much the wall clock jumps at second 40
		want       time.Duration
	}{
		"no pause":                 {want: 50 * time.Second},
		"an election":              {leaderless: during(30, 32), want: 50 * time.Second},
		"time for a recovery":      {leaderless: during(30, 33), want: 27 * time.Second},
		"the leader has just gone": {leaderless: during(59, 100)},
		"never a leader":           {leaderless: during(0, 100)},
		"a suspension":             {step: time.Hour, want: 20 * time.Second},
		"a clock that is set back": {step: -time.Hour, want: 20 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := (&fakeServer{
					pool: fakePool{}, voters: []string{"a"},
					hasLeader: func() bool { return !time.Now().Before(second(10)) && !c.leaderless.contains(time.Now()) },
					now: func() time.Time {
						if time.Now().Before(second(40)) {
							return time.Now()
						}
						return time.Now().Add(c.step)
					},
				}).monitor()
				m.Load(second(-1), time.Time{})
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if err := m.Run(ctx); err != nil || m.Led() != c.want {
					t.Errorf("got %v, %v; want %v", m.Led(), err, c.want)
				}
			})
		})
	}
}

func TestCheckReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		peers  map[string]Status
		starts bool
	}{
		"no peer":                      {},
		"a peer that was replaced too": {peers: map[string]Status{"b": without("b", 0, 100)}},
		"a peer of another cluster":    {peers: map[string]Status{"b": {Cluster: "new", Leader: "b"}}},
		"a peer that had a leader":     {map[string]Status{"b": without("", 60, 100)}, true},
	} {
		dir := Dir(t.TempDir())
		if err := dir.write(replacedFile, &ReplacedError{Cluster: "old", Successor: "s9", Recovered: second(50)}); err != nil {
			t.Fatal(err)
		}
		err := dir.CheckReplaced(t.Context(), map[string]string{"b": "b"}, statusFrom(c.peers))
		if (err == nil) != c.starts || dir.Replaced() == c.starts || err != nil && !strings.Contains(err.Error(), "move "+string(dir)+" away") {
			t.Errorf("%s: got %v", name, err)
		}
		if err := dir.Forget(); err != nil || dir.Replaced() {
			t.Errorf("%s: the record outlasts a recovery: %v", name, err)
		}
	}
	dir := Dir(t.TempDir())
	if err := os.WriteFile(dir.path(replacedFile), nil, 0o600); err != nil || dir.CheckReplaced(t.Context(), nil, nil) == nil {
		t.Errorf("a damaged record is ignored: %v", err)
	}
}

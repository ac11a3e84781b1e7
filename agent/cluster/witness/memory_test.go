package witness

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
)

var (
	ownCluster       = strings.Repeat("a", 32)
	recoveredCluster = strings.Repeat("b", 16) + ownCluster[16:]
	otherCluster     = strings.Repeat("c", 32)
	noon             = time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
)

func host(n byte) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, n}), 8301)
}

func hosts(numbers ...byte) (out []netip.AddrPort) {
	for _, n := range numbers {
		out = append(out, host(n))
	}
	return out
}

func member(n byte, role, cluster string) gossip.Member {
	at := host(n)
	return gossip.Member{
		Name: at.String(), ID: "id-" + at.Addr().String(), Addr: at.Addr(), Port: at.Port(), Status: gossip.Alive,
		Tags: map[string]string{"role": role, "port": "8300", gossip.ClusterTag: cluster},
	}
}

// In each case, the agent has seen servers 1 to 3 with a leader from 11:00 to 12:00. It gets a
// statement of servers 4 to 6 at 12:01.
func TestJudge(t *testing.T) {
	const before, after = 10 * time.Minute, 30 * time.Second // ages of events before and after 12:00
	outdated := Statement{Cluster: ownCluster, Lacks: true}
	second := Statement{Cluster: otherCluster, Led: before}
	rehearsal := Statement{Cluster: recoveredCluster, Recovered: before, Led: before}
	with := func(s Statement, edit func(*Statement)) Statement {
		edit(&s)
		return s
	}
	former, both := hosts(1, 2, 3), hosts(1, 2, 3, 4, 5, 6)
	failed := member(2, gossip.RoleClient, "")
	failed.Status = gossip.Failed
	for name, c := range map[string]struct {
		statement Statement
		joinList  []netip.AddrPort
		members   []gossip.Member
		delay     time.Duration // of the statement
		clock     time.Duration // the error of the agent's clock
		want      Reason
	}{
		"moved servers":                 {statement: Statement{Cluster: ownCluster}, joinList: both},
		"an outdated copy":              {statement: outdated, joinList: both, want: OutdatedCopy},
		"a copy, without retry_join":    {statement: outdated, want: OutdatedCopy},
		"a copy that came long ago":     {statement: with(outdated, func(s *Statement) { s.Arrived = before }), want: OutdatedCopy},
		"a backup on new hosts":         {statement: with(outdated, func(s *Statement) { s.Arrived = after })},
		"a backup, with the former":     {statement: with(outdated, func(s *Statement) { s.Arrived = after }), joinList: former},
		"a backup in place":             {statement: with(outdated, func(s *Statement) { s.Voters = former }), joinList: former},
		"a backup on two former hosts":  {statement: with(outdated, func(s *Statement) { s.Voters = hosts(1, 2, 6) }), joinList: both},
		"a copy on one former host":     {statement: with(outdated, func(s *Statement) { s.Voters = hosts(1, 5, 6) }), joinList: both, want: OutdatedCopy},
		"retry_join names only the new": {statement: outdated, joinList: hosts(4)},
		"retry_join names a balancer":   {statement: outdated, joinList: hosts(9), want: OutdatedCopy},
		"retry_join names one of three": {statement: outdated, joinList: hosts(1), want: OutdatedCopy},
		"retry_join names one former":   {statement: outdated, joinList: hosts(1, 4)},
		"retry_join names two former":   {statement: outdated, joinList: hosts(1, 2, 4), want: OutdatedCopy},
		"a recent join":                 {statement: with(outdated, func(s *Statement) { s.Joined = after }), joinList: both},
		"an old join":                   {statement: with(outdated, func(s *Statement) { s.Joined = before }), joinList: both, want: OutdatedCopy},
		"a clock that went back":        {statement: outdated, joinList: both, clock: -2 * time.Minute},

		"a second cluster":                   {statement: second, joinList: both, want: SecondCluster},
		"a second cluster, without a list":   {statement: second},
		"a cluster that began later":         {statement: with(second, func(s *Statement) { s.Led = after }), joinList: both},
		"a cluster that has just elected":    {statement: with(second, func(s *Statement) { s.Led = 0 }), joinList: both},
		"a later cluster's late statement":   {statement: with(second, func(s *Statement) { s.Led = after }), joinList: both, delay: 50 * time.Second},
		"client agents at former addresses":  {statement: second, joinList: both, members: []gossip.Member{member(1, gossip.RoleClient, ""), member(2, gossip.RoleClient, "")}},
		"one of those agents has failed":     {statement: second, joinList: both, members: []gossip.Member{member(1, gossip.RoleClient, ""), failed}, want: SecondCluster},
		"new servers at former addresses":    {statement: second, joinList: both, members: []gossip.Member{member(1, gossip.RoleServer, otherCluster), member(2, gossip.RoleServer, otherCluster)}},
		"former servers beside a new":        {statement: second, joinList: both, members: []gossip.Member{member(1, gossip.RoleServer, ownCluster), member(2, gossip.RoleServer, ownCluster)}, want: SecondCluster},
		"former servers beside their copies": {statement: outdated, joinList: both, members: []gossip.Member{member(1, gossip.RoleServer, ownCluster), member(2, gossip.RoleServer, ownCluster)}, want: OutdatedCopy},

		"a rehearsal":                       {statement: rehearsal, want: Rehearsal},
		"a recovery during the outage":      {statement: with(rehearsal, func(s *Statement) { s.Recovered = after }), joinList: both},
		"a recovery before the period":      {statement: with(rehearsal, func(s *Statement) { s.Recovered = 2 * time.Hour }), joinList: both},
		"the cluster before a recovery":     {statement: with(rehearsal, func(s *Statement) { s.Recovered = 0 }), joinList: both},
		"a recovery's late statement":       {statement: with(rehearsal, func(s *Statement) { s.Recovered = after }), delay: 50 * time.Second},
		"maybe before the period":           {statement: with(rehearsal, func(s *Statement) { s.Recovered = time.Hour }), delay: 2 * time.Minute},
		"a rehearsal in the last second":    {statement: with(rehearsal, func(s *Statement) { s.RecoveredAt = noon.Add(time.Second / 2) }), want: Rehearsal},
		"a recovery and a clock step":       {statement: with(rehearsal, func(s *Statement) { s.RecoveredAt = noon.Add(after) })},
		"a prepared move behind a balancer": {statement: rehearsal, joinList: hosts(9)},
		"a rehearsal beside one former":     {statement: rehearsal, joinList: hosts(1), want: Rehearsal},
		"a rehearsal beside the former":     {statement: rehearsal, joinList: former, want: Rehearsal},
		"a prepared move to new servers":    {statement: rehearsal, joinList: hosts(4)},
	} {
		t.Run(name, func(t *testing.T) {
			m := memory{Cluster: ownCluster, Voters: former, Seen: noon, ServerTime: noon, Led: []period{{noon.Add(-time.Hour), noon}}}
			now := noon.Add(time.Minute + c.clock)
			s := &received{c.statement, now.Add(-c.delay), now}
			if s.Voters == nil {
				s.Voters = hosts(4, 5, 6)
			}
			around := surroundings{func() []gossip.Member { return c.members }, func() []netip.AddrPort { return c.joinList }}
			if got := m.judge(s, around); got != c.want {
				t.Errorf("the reason is %q, want %q", got, c.want)
			}
			if got := new(memory).judge(s, surroundings{}); got != "" {
				t.Errorf("an agent without a memory refuses: %q", got)
			}
		})
	}
}

// A cloud's API or DNS can be slow, and must not delay a move that no join list could prevent.
func TestNoLookupWithoutASuspicion(t *testing.T) {
	m := memory{Cluster: ownCluster, Voters: hosts(1), Seen: noon, ServerTime: noon, Led: []period{{noon.Add(-time.Hour), noon}}}
	now := noon.Add(time.Minute)
	for _, s := range []Statement{{Cluster: otherCluster, Led: time.Second}, {Cluster: recoveredCluster, Recovered: time.Second}} {
		around := surroundings{func() []gossip.Member { return nil }, func() []netip.AddrPort {
			t.Errorf("the statement %+v causes a lookup", s)
			return nil
		}}
		if got := m.judge(&received{s, now, now}, around); got != "" {
			t.Errorf("the statement %+v is refused: %s", s, got)
		}
	}
}

// A cluster loses and regains its leader at random, and its statements arrive late. The memory must
// contain no time without a leader, and must end with the latest statement.
func TestPeriodsHadALeader(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		var m memory
		var outages []period
		now, elected := noon, noon
		for range 200 {
			if random.IntN(8) == 0 {
				outage := period{now, now.Add(time.Duration(1+random.IntN(20)) * time.Second)}
				outages, now, elected = append(outages, outage), outage.To, outage.To
			}
			now = now.Add(2 * time.Second)
			delay := time.Duration(random.IntN(2)*random.IntN(5000)) * time.Millisecond
			m = m.with(&received{Statement{Cluster: ownCluster, Led: now.Sub(elected)}, now, now.Add(delay)})
			for i, p := range m.Led {
				overlaps := func(o period) bool { return p.From.Before(o.To) && o.From.Before(p.To) }
				if slices.ContainsFunc(outages, overlaps) || !p.From.Before(p.To) || (i > 0 && p.From.Before(m.Led[i-1].To)) {
					t.Fatalf("seed %d: the periods %v contradict the outages %v", seed, m.Led, outages)
				}
			}
			if len(m.Led) > maxPeriods || (delay == 0 && !slices.Contains(m.Led, period{elected, now})) {
				t.Fatalf("seed %d: the periods are %v, with a leader from %v to %v", seed, m.Led, elected, now)
			}
		}
	}
}

func TestMemoryWith(t *testing.T) {
	at := func(index uint64) consensus.Position { return consensus.Position{Index: index, Term: 2} }
	period := []period{{noon.Add(-time.Hour), noon}}
	before := memory{Cluster: ownCluster, Position: at(10), Voters: hosts(1), Seen: noon, Led: period}
	for name, c := range map[string]struct {
		statement           Statement
		clock               time.Duration
		index               uint64
		keepsPeriod, urgent bool
	}{
		"a write":            {Statement{Cluster: ownCluster, Position: at(11), Voters: hosts(1)}, 0, 11, true, false},
		"a lagging follower": {Statement{Cluster: ownCluster, Position: at(9), Voters: hosts(1)}, 0, 10, true, false},
		"an election":        {Statement{Cluster: ownCluster, Position: consensus.Position{Index: 11, Term: 3}, Voters: hosts(1)}, 0, 11, true, true},
		"another voter":      {Statement{Cluster: ownCluster, Position: at(11), Voters: hosts(1, 2)}, 0, 11, true, true},
		"a restored disk":    {Statement{Cluster: ownCluster, Lacks: true, Position: at(5), Voters: hosts(1)}, 0, 5, false, true},
		"another cluster":    {Statement{Cluster: otherCluster, Position: at(11), Voters: hosts(1)}, 0, 11, false, true},
		"a clock step":       {Statement{Cluster: ownCluster, Position: at(11), Voters: hosts(1)}, -time.Hour, 11, false, false},
	} {
		now := noon.Add(time.Minute + c.clock)
		got := before.with(&received{c.statement, now, now})
		if got.Position.Index != c.index || slices.Equal(got.Led, period) != c.keepsPeriod || got.mustSaveSoon(&before) != c.urgent ||
			got.Cluster != c.statement.Cluster || got.Seen != now || !slices.Equal(got.Voters, c.statement.Voters) {
			t.Errorf("after %s, the memory is %+v, and urgent: %t", name, got, got.mustSaveSoon(&before))
		}
	}
}

// An agent has followed empty servers while its own were down. When the operator stops the empty
// servers, the agent must return at once, but must not go back to them during the next outage.
func TestReturnToTheFormerCluster(t *testing.T) {
	now := noon
	from := func(cluster string, voter byte) *received {
		now = now.Add(time.Minute)
		return &received{Statement{Cluster: cluster, Voters: hosts(voter), Led: time.Hour}, now, now}
	}
	naming := func(numbers ...byte) surroundings {
		return surroundings{func() []gossip.Member { return nil }, func() []netip.AddrPort { return hosts(numbers...) }}
	}
	m := memory{}.with(from(ownCluster, 1)).with(from(otherCluster, 2))
	if got := m.judge(from(ownCluster, 1), naming(1, 2)); got != "" {
		t.Errorf("the agent refuses its former cluster: %s", got)
	}
	if got := m.judge(from(ownCluster, 1), naming(2)); got != SecondCluster {
		t.Errorf("for a former cluster that retry_join no longer names, the reason is %q", got)
	}
	m = m.with(from(ownCluster, 1))
	if got := m.judge(from(otherCluster, 2), naming(1, 2)); got != SecondCluster {
		t.Errorf("after the return, the reason for the empty cluster is %q", got)
	}
}

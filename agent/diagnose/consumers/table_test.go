package consumers

import (
	"context"
	"fmt"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog/consumer"
)

const testIdle = 35 * time.Second

func at(index uint64) consumer.Version { return consumer.Version{Index: index, Cluster: 1} }

func needs(index uint64) target { return target{Version: at(index), Idle: testIdle} }

func address(n int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)})
}

func lookup(channel consumer.Channel, client int, service string) consumer.Lookup {
	return consumer.Lookup{Service: service, Channel: channel, Address: address(client)}
}

func expectStates(t *testing.T, table *Table, want target, states string) {
	t.Helper()
	var got []string
	for _, c := range table.list("web", want, false).Consumers {
		got = append(got, string(c.State))
	}
	if strings.Join(got, " ") != states {
		t.Errorf("at index %d: got %q, want %q", want.Index, got, states)
	}
}

func expectReach(t *testing.T, table *Table, service string, want time.Duration) {
	t.Helper()
	if got := table.list(service, needs(1), false).Reach; got != want {
		t.Errorf("the records of %s reach back %v, want %v", service, got, want)
	}
}

// distinctFrom returns a service name that hashes to a different gap record than each of the given
// names, and than the whole catalog.
func distinctFrom(table *Table, names ...string) string {
	for i := 0; ; i++ {
		name, shared := fmt.Sprint("other-", i), false
		for _, other := range append(names, "") {
			shared = shared || table.gapOf(table.hashService(name)) == table.gapOf(table.hashService(other))
		}
		if !shared {
			return name
		}
	}
}

func TestStateOf(t *testing.T) {
	for name, c := range map[string]struct {
		observation
		emptySuffices bool
		want          consumer.State
	}{
		"the same index":          {observation: observation{has: at(10)}, want: consumer.Current},
		"a later index, long ago": {observation: observation{has: at(11), silence: time.Hour}, want: consumer.Current},
		"an earlier index":        {observation: observation{has: at(9), silence: testIdle}, want: consumer.Behind},
		"silent":                  {observation: observation{has: at(9), silence: testIdle + 1}, want: consumer.Idle},
		"silent within the TTL":   {observation: observation{has: at(9), silence: time.Minute, ttl: time.Minute}, want: consumer.Behind},
		"held instances":          {want: consumer.Behind},
		"another cluster":         {observation: observation{has: consumer.Version{Index: 11, Cluster: 2}}, want: consumer.Behind},
		"before a recovery":       {observation: observation{has: consumer.Version{Index: 11, Cluster: 1, Recovery: 5}}, want: consumer.Behind},
		"empty after a removal":   {observation: observation{has: at(9), empty: true}, emptySuffices: true, want: consumer.Current},
		"empty after an addition": {observation: observation{has: at(9), empty: true}, want: consumer.Behind},
		"not empty":               {observation: observation{has: at(9)}, emptySuffices: true, want: consumer.Behind},
	} {
		want := needs(10)
		want.EmptySuffices = c.emptySuffices
		if got := want.stateOf(c.observation); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestIdentity(t *testing.T) {
	table := NewTable(func(_ context.Context, token, service string) (string, bool) { return "id-" + token, token == "denied" })
	base := consumer.Lookup{Service: "Web", Channel: consumer.HTTP, Address: address(1), Token: "a", Program: "x"}
	for _, change := range []func(*consumer.Lookup){
		func(*consumer.Lookup) {},
		func(l *consumer.Lookup) { l.Selector = "the same client" },
		func(l *consumer.Lookup) { l.Address = netip.MustParseAddr("::ffff:10.0.0.1") },
		func(l *consumer.Lookup) { l.Service = "db" },
		func(l *consumer.Lookup) { l.Token = "b" },
		func(l *consumer.Lookup) { l.Program = strings.Repeat("y", 63) + "é" },
		func(l *consumer.Lookup) { l.Address = netip.Addr{} },
		func(l *consumer.Lookup) { l.Channel, l.Token, l.Program = consumer.DNSServices, "", "" },
	} {
		l := base
		change(&l)
		table.Served(l, at(1), false, 0)
	}
	table.Served(lookup(consumer.DNSAddresses, 2, "web"), at(1), true, 0)
	base.Token = "denied"
	table.Blocked(base, 1, nil)(at(1), true)
	table.Streaming(base, nil, nil)()
	if g := table.gapOf(table.hashService("web")); *g != (gap{}) {
		t.Errorf("denied lookups count as lost: %+v", g)
	}
	var got string
	for _, c := range table.list("WEB", needs(1), false).Consumers {
		got += fmt.Sprintln(c.Address, c.Channel, c.Program, c.AccessorID)
	}
	want := " HTTP x id-a\n10.0.0.1 DNS SRV  \n10.0.0.1 HTTP x id-a\n10.0.0.1 HTTP x id-b\n10.0.0.1 HTTP " + strings.Repeat("y", 63) + "? id-a\n"
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	table.Blocked(base, 1, nil)(at(2), false) // granted during the query
	expectStates(t, table, needs(2), "behind behind behind behind behind current")
}

func TestQueriesOfOneClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := NewTable(nil)
		a, b := lookup(consumer.DNSAddresses, 1, "web"), lookup(consumer.DNSAddresses, 1, "web")
		b.Selector = "canary"
		table.Served(a, at(1), false, 0)
		table.Served(b, at(2), false, 0)
		expectStates(t, table, needs(2), "behind")
		time.Sleep(testIdle + 1)
		expectStates(t, table, needs(2), "current")
		expectStates(t, table, needs(3), "idle")
	})
}

func TestCachedAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, l := NewTable(nil), lookup(consumer.DNSServices, 1, "web")
		table.Served(l, at(1), false, time.Minute)
		for _, want := range []time.Duration{40 * time.Second, 20 * time.Second, 0, 0} {
			time.Sleep(20 * time.Second)
			table.Served(l, at(2), false, time.Minute)
			if got := table.list("web", needs(2), false).Cached; got != want {
				t.Errorf("the old answer is cached for %v, want %v", got, want)
			}
		}
	})
}

func TestBlockingQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, l, woken := NewTable(nil), lookup(consumer.HTTP, 1, "web"), 0
		wake := func() { woken++ }
		done := table.Blocked(l, 99, wake)
		expectStates(t, table, needs(5), "behind") // this agent has not sent that index
		for _, step := range []struct {
			after time.Duration
			wake  bool
			want  int
		}{{0, true, 0}, {wakeAfter, false, 0}, {0, true, 1}, {0, true, 1}} {
			time.Sleep(step.after)
			if table.list("web", needs(5), step.wake); woken != step.want {
				t.Errorf("%+v: woken %d times", step, woken)
			}
		}
		done(at(5), false)
		expectStates(t, table, needs(5), "behind") // sent, but not acknowledged

		done = table.Blocked(l, 5, wake)
		time.Sleep(time.Hour)
		if table.list("web", needs(5), true); woken != 1 {
			t.Error("a current query was woken")
		}
		expectStates(t, table, needs(5), "current")
		expectStates(t, table, needs(6), "behind") // an open query is never idle
		slow := table.Blocked(l, 4, wake)
		expectStates(t, table, needs(5), "behind")
		done(consumer.Version{}, true) // an error
		slow(at(5), false)
		table.Blocked(l, 5, wake)(consumer.Version{}, true)
		defer table.Blocked(l, 5, wake)(at(5), false)
		expectStates(t, table, needs(5), "current")
	})
}

func TestCatalogWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := NewTable(nil)
		poll := func(service string, empty bool) { table.Served(lookup(consumer.HTTP, 1, service), at(1), empty, 0) }
		poll("web", false)
		done := table.Blocked(lookup(consumer.HTTP, 1, ""), 1, nil)
		time.Sleep(time.Hour)
		expectStates(t, table, needs(2), "behind")
		done(at(2), false)
		expectStates(t, table, needs(2), "behind") // between two queries
		time.Sleep(watchGap)
		expectStates(t, table, needs(2), "idle")

		defer table.Blocked(lookup(consumer.HTTP, 1, ""), 2, nil)(at(2), false)
		expectStates(t, table, needs(2), "behind")
		poll("db", false)
		expectStates(t, table, needs(2), "behind") // it may read this service next
		time.Sleep(watchGap + 1)
		expectStates(t, table, needs(2), "idle") // it has read its services again, without this one
		poll("db", false)
		expectStates(t, table, needs(2), "idle")
		poll("web", false)
		for range testIdle/watchGap + 1 {
			expectStates(t, table, needs(2), "behind")
			time.Sleep(watchGap)
			poll("db", false)
		}
		expectStates(t, table, needs(2), "idle") // it reads other services without a pause
		poll("web", true)
		time.Sleep(time.Hour)
		expectStates(t, table, needs(2), "idle")
		table.Blocked(lookup(consumer.HTTP, 1, "web"), 1, nil)(at(1), false)
		time.Sleep(time.Hour)
		expectStates(t, table, needs(2), "idle") // its own watch has ended
	})
}

func TestEvictionShortensTheReach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := NewTable(nil)
		expired := distinctFrom(table)
		watched := distinctFrom(table, expired)
		flooded := distinctFrom(table, expired, watched)
		kept := distinctFrom(table, expired, watched, flooded)
		time.Sleep(time.Minute)
		table.Served(lookup(consumer.DNSAddresses, 0, expired), at(1), false, 10*time.Second)
		table.Served(lookup(consumer.HTTP, 0, watched), at(1), false, 0)
		defer table.Blocked(lookup(consumer.HTTP, 0, ""), 1, nil)(at(1), false)
		defer table.Blocked(lookup(consumer.HTTP, 0, kept), 1, nil)(at(1), false)
		time.Sleep(time.Minute)
		for i := range maxRows {
			table.Served(lookup(consumer.DNSAddresses, 1+i, flooded), at(1), false, 0)
		}
		if n := table.rows.len(); n > maxRows || n < maxRows*3/4 {
			t.Errorf("got %d rows", n)
		}
		expectReach(t, table, kept, 2*time.Minute)
		expectReach(t, table, expired, 50*time.Second) // until its answer has expired
		expectReach(t, table, watched, 0)              // its client would still read it after a change
		if got := table.list(flooded, needs(1), false); len(got.Consumers) != maxReportRows || got.Omitted < maxRows/2 || got.Reach != 0 {
			t.Errorf("got %d consumers, %d omitted, and a reach of %v", len(got.Consumers), got.Omitted, got.Reach)
		}
	})
}

func TestOneAddressDisplacesNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := NewTable(nil)
		table.Served(lookup(consumer.DNSAddresses, 1, "web"), at(1), false, 0)
		l := lookup(consumer.HTTP, 2, "db")
		for table.bucketOf(l.Address.As16()) == table.bucketOf(address(1).As16()) {
			l.Address = l.Address.Next()
		}
		time.Sleep(time.Second)
		for i := range 2 * maxRows {
			l.Program = fmt.Sprint(i)
			table.Served(l, at(1), false, 0)
		}
		expectStates(t, table, needs(1), "current")
	})
}

func TestRequestsWithoutRoomAreUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := NewTable(nil)
		l := lookup(consumer.XDS, 1, "db")
		for i := range maxRowsPerAddress {
			l.Selector = fmt.Sprint(i)
			table.Streaming(l, func() consumer.Version { return at(1) }, nil)
		}
		for _, begin := range []func() func(){
			func() func() { return table.Streaming(lookup(consumer.XDS, 1, "web"), nil, nil) },
			func() func() {
				done := table.Blocked(lookup(consumer.HTTP, 1, ""), 1, nil)
				return func() { done(at(1), false) }
			},
		} {
			end := begin()
			time.Sleep(time.Hour)
			expectReach(t, table, "web", 0)
			end()
			time.Sleep(time.Minute)
			expectReach(t, table, "web", time.Minute)
		}
		table.Served(lookup(consumer.HTTP, 1, "web"), at(1), false, 0)
		expectReach(t, table, "web", 0)
	})
}

func TestRowSet(t *testing.T) {
	var s rowSet
	// hash returns hashes that collide: all of them select the last slot of the hash table, and
	// each pair has the same upper 16 bits.
	hash := func(i int) uint64 { return uint64(i/2)<<48 | uint64(i)<<20 | (slotCount - 1) }
	expect := func(count int, kept func(i int) bool) {
		t.Helper()
		for i := range 2 * chunkRows {
			if r := s.find(hash(i)); (r != nil) != kept(i) || r != nil && r.client != uint64(i) || s.len() != count {
				t.Fatalf("row %d of %d: got %+v", i, s.len(), r)
			}
		}
	}
	expect(0, func(int) bool { return false })
	for i := range 2 * chunkRows {
		s.add(&row{hash: hash(i), client: uint64(i)})
	}
	var odd []uint16
	for position, r := range s.all() {
		if r.client%2 == 1 {
			odd = append(odd, position)
		}
	}
	s.remove(odd)
	s.add(&row{hash: hash(1), client: 1})
	expect(chunkRows+1, func(i int) bool { return i%2 == 0 || i == 1 })
}

func liveHeap() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// TestFloodStaysWithinTheMemory verifies that a flood of lookups keeps the table within its memory
// limits.
func TestFloodStaysWithinTheMemory(t *testing.T) {
	long := strings.Repeat("x", 1000)
	for channel, limit := range map[consumer.Channel]int{consumer.DNSAddresses: 2_700_000, consumer.HTTP: 5_000_000} {
		before, peak := liveHeap(), 0
		table := NewTable(func(context.Context, string, string) (string, bool) { return strings.Clone(long[:36]), false })
		for i := range 4 * maxRows {
			l := lookup(channel, i, "web")
			if channel == consumer.HTTP {
				l.Service, l.Program = long[:200], long
				table.Blocked(l, 1, nil)(at(1), false)
			} else {
				table.Served(l, at(1), false, 0)
			}
			if i%(maxRows/2) == maxRows/2-1 {
				peak = max(peak, liveHeap()-before)
			}
		}
		if t.Logf("%s: %d bytes for %d rows", channel, peak, table.rows.len()); peak > limit {
			t.Errorf("%s: the limit is %d bytes", channel, limit)
		}
	}
}

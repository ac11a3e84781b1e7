package consumers

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
)

func TestPollsOutlastTheirCaches(t *testing.T) {
	l := lookup(consumer.HTTP, 1, "web")
	poll := func(index uint64) func(*Table) { return func(t *Table) { t.Served(l, at(index), false, 0) } }
	block := func(index, result uint64) func(*Table) {
		return func(t *Table) { t.Blocked(l, index, nil)(at(result), false) }
	}
	stay := func(index uint64) func(*Table) { return func(t *Table) { t.Blocked(l, index, nil) } }
	type steps = []func(*Table)
	for name, c := range map[string]struct {
		steps // one step per second
		want  time.Duration
	}{
		"a poller":                    {steps{poll(1), poll(1), poll(2), poll(2)}, testIdle - 2*time.Second},
		"a new poller":                {steps{poll(2)}, 0},
		"after held instances":        {steps{func(t *Table) { t.Served(l, consumer.Version{}, false, 0) }, poll(2)}, testIdle - time.Second},
		"after an empty list":         {steps{poll(2), func(t *Table) { t.Served(l, at(2), true, 0) }}, 0},
		"a watcher":                   {steps{poll(1), block(1, 2), stay(2)}, 0},
		"a poller, then a watcher":    {steps{poll(1), poll(2), stay(2)}, testIdle - 2*time.Second},
		"a poller beside a watcher":   {steps{poll(1), block(1, 1), poll(1), block(0, 1), block(1, 2), stay(2)}, testIdle - 3*time.Second},
		"a watcher of all the checks": {steps{poll(1), func(t *Table) { t.Blocked(lookup(consumer.HTTP, 1, ""), 1, nil) }, poll(2)}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			table := NewTable(nil)
			for _, step := range c.steps {
				time.Sleep(time.Second)
				step(table)
			}
			if got := table.list("web", needs(2), true); got.Cached != c.want || got.isBehind() {
				t.Errorf("%s: got %+v, want %v", name, got, c.want)
			}
		})
	}
}

func TestClientsThatKeepTheirList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, l := NewTable(nil), lookup(consumer.XDS, 1, "web")
		table.Streaming(l, func() consumer.Version { return at(1) }, nil)()
		expectStates(t, table, needs(2), "behind")
		time.Sleep(testIdle + 1)
		expectStates(t, table, needs(1), "current")
		expectStates(t, table, needs(2), "disconnected")
		time.Sleep(reconnectTime)
		expectStates(t, table, needs(2), "idle")
		l.Denied = true
		table.Served(l, consumer.Version{}, false, 0)
		l.Program = "never served"
		table.Served(l, consumer.Version{}, false, 0)
		expectStates(t, table, needs(2), "denied")
		time.Sleep(reconnectTime)
		expectStates(t, table, needs(2), "idle")
	})
}

func TestPassingFalse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, l, drained := NewTable(nil), lookup(consumer.HTTP, 1, "web"), needs(2)
		l.IgnoresHealth, l.PassingFalse, drained.InCatalog = true, true, true
		table.Served(l, at(1), false, 0)
		expectStates(t, table, needs(1), "current")
		expectStates(t, table, drained, "behind")
		time.Sleep(testIdle + 1)
		expectStates(t, table, drained, "ignores-health") // its next poll gets the drained instance too
		time.Sleep(adviceTime)
		expectStates(t, table, drained, "idle")
	})
}

func TestPassingFalseGetsNoDrainedInstance(t *testing.T) {
	instance := func(id string) health.Entry {
		return health.Entry{Node: &catalog.Node{Name: "n"}, Service: &catalog.Service{ID: id}}
	}
	healthy, drained, failed := instance("1"), instance("2"), instance("3")
	drained.Reweighted, failed.Checks = true, []*health.Check{{Status: health.Critical}}
	for _, c := range []struct {
		entries      []health.Entry
		passingFalse bool
		want         string
	}{
		{[]health.Entry{healthy, drained}, true, "current"},
		{[]health.Entry{failed, drained}, true, "ignores-health"},
		{[]health.Entry{healthy, drained}, false, "ignores-health"},
	} {
		table, l := NewTable(nil), lookup(consumer.HTTP, 1, "web")
		l.IgnoresHealth, l.PassingFalse = true, c.passingFalse
		table.Served(l, at(2), false, 0)
		expectStates(t, table, describe(&consumer.Request{Idle: testIdle}, c.entries, at(2)).target, c.want)
	}
}

func TestAddressesOutlastTheirTTL(t *testing.T) {
	const ttl = 5 * time.Second
	for channel, want := range map[consumer.Channel]time.Duration{consumer.DNSAddresses: ttl + testIdle, consumer.DNSServices: ttl} {
		synctest.Test(t, func(t *testing.T) {
			table, l := NewTable(nil), lookup(channel, 1, "web")
			table.Served(l, at(1), false, ttl)
			table.Served(l, at(2), false, ttl)
			if got := table.list("web", needs(2), true).Cached; got.Round(time.Second) != want {
				t.Errorf("%s: the old answer may be in use for %v, want %v", channel, got, want)
			}
		})
	}
}

func TestUnheededChangeOfTheChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, all, woken := NewTable(nil), lookup(consumer.HTTP, 1, ""), 0
		table.Served(lookup(consumer.HTTP, 1, "web"), at(1), false, 0)
		drained := needs(2)
		drained.InCatalog = true
		expect := func(after time.Duration, want consumer.State) {
			t.Helper()
			time.Sleep(after)
			if got := table.list("web", drained, true).Consumers[0].State; got != want || woken != 1 {
				t.Errorf("got %s after %d wakes, want %s after one", got, woken, want)
			}
		}
		done := table.Blocked(all, 1, func() { woken++ })
		if table.list("web", needs(2), true); woken != 0 {
			t.Error("the wait for a removal has woken the watch")
		}
		expect(time.Hour, consumer.Behind)
		expect(time.Hour, consumer.Behind) // it has not been told yet
		done(at(2), false)
		defer table.Blocked(all, 2, func() { woken++ })(at(2), false)
		expect(0, consumer.Behind)
		expect(testIdle, consumer.Behind)
		expect(1, consumer.Idle)
	})
}

func TestRestartedXDSAgentIsNamed(t *testing.T) {
	s := newScene()
	s.agents["lb"].listing.XDSUptime = time.Minute
	v := s.judge()
	if got := exceptions(&consumer.Result{Absent: v.absent}, nil); !v.confirms() || fmt.Sprint(got) != "[absent]" || v.absent[0].Node != "lb" {
		t.Errorf("got %+v, %v", v, got)
	}
}

func TestBridgedClients(t *testing.T) {
	x := bridge.NewTable().Txn(nil, 1)
	var entries []health.Entry
	for _, format := range []bridge.Format{bridge.Curator, bridge.Dubbo, bridge.GRPC, bridge.Kubernetes, ""} {
		d, node := bridge.Definition{Name: string(format), Format: format}, catalog.Node{Name: "host"}
		if format != "" {
			_, node = x.Set(d), d.Node()
		}
		for id, status := range map[string]health.Status{"up": health.Passing, "down": health.Critical} {
			entries = append(entries, health.Entry{Node: &node, Service: &catalog.Service{ID: id}, Checks: []*health.Check{{Status: status}}})
		}
	}
	bridges := x.Commit()
	for q, want := range map[consumer.Request]string{
		{}: "[zookeeper etcd kubernetes]", {Node: "bridge-dubbo"}: "[zookeeper]", {Node: "host"}: "[]", {ID: "up"}: "[]",
	} {
		if got := fmt.Sprint(bridgedClients(bridges, &q, entries)); got != want {
			t.Errorf("%+v: got %s, want %s", q, got, want)
		}
	}
}

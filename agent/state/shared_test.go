package state

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// afterCommands returns the state after commands with the indexes 1, 2, ...
func afterCommands(t *testing.T, commands ...any) *View {
	m := NewMachine()
	for i, cmd := range commands {
		entry, err := Encode(cmd, 1, mvcc.Origin{})
		if err != nil {
			t.Fatal(err)
		}
		m.Apply(&raft.Log{Index: uint64(i + 1), Data: entry})
	}
	return m.View()
}

// sharedWeb registers the instance "web" with the passing check "c".
func sharedWeb(name string, d health.Definition) *shared.Register {
	return &shared.Register{
		Node: "apps", ServiceID: "web", Service: &catalog.Service{Name: name, Address: "192.0.2.1"},
		Checks: []shared.NewCheck{{Row: health.Check{ID: "c", Status: health.Passing}, Definition: &shared.Definition{Definition: d}}},
	}
}

// A command for a shared node must have no effect if it is based on a state that has since changed.
func TestLateSharedCommands(t *testing.T) {
	polled := sharedWeb("web", health.Definition{TCP: "192.0.2.1:80"})
	withTTL := sharedWeb("web", health.Definition{TTL: time.Second, DeregisterCriticalServiceAfter: time.Minute})
	restart := *withTTL
	restart.Restart = true
	failure := &shared.Results{Node: "apps", MembersIndex: 1, Results: []shared.Result{{CheckID: "c", ModifyIndex: 1, Status: health.Critical}}}
	takeover := &shared.Results{Node: "apps", MembersIndex: 1, Results: []shared.Result{{CheckID: "c", ModifyIndex: 1, TakenBy: "b"}}}
	expiry := &shared.Expire{Node: "apps", Timers: []shared.Expiry{{Timer: shared.Timer{CheckID: "c", Since: 1}}}}
	removal := &shared.Expire{Node: "apps", Timers: []shared.Expiry{{Timer: shared.Timer{CheckID: "c", Removal: true, Since: 2}}}}
	report, deregister := &shared.Report{Node: "apps", CheckID: "c", Status: health.Passing}, &catalog.Deregister{Node: "apps", ServiceID: "web"}
	own := &health.Register{Node: catalog.Node{Name: "s1", ID: "a"}, Service: &catalog.Service{ID: "web", Name: "web"}}
	move := &shared.Move{From: shared.Member{ID: "a", Name: "s1"}, Register: *polled}
	for name, c := range map[string]struct {
		commands []any
		want     string
	}{
		"result":                        {[]any{polled, failure}, "apps critical"},
		"result of an old definition":   {[]any{polled, sharedWeb("web", health.Definition{TCP: "192.0.2.1:81"}), failure}, "apps passing"},
		"result of old members":         {[]any{polled, &shared.Join{Node: "apps", Member: shared.Member{ID: "b"}}, failure}, "apps passing"},
		"result after a takeover":       {[]any{polled, takeover, failure}, "apps passing"},
		"result after a deregistration": {[]any{polled, deregister, failure, report}, ""},
		"result of an earlier instance": {[]any{polled, deregister, polled, failure}, "apps passing"},
		"expiry":                        {[]any{withTTL, expiry}, "apps critical"},
		"expiry after a report":         {[]any{withTTL, report, expiry}, "apps passing"},
		"expiry after a registration":   {[]any{withTTL, &restart, expiry}, "apps passing"},
		"removal":                       {[]any{withTTL, expiry, removal}, ""},
		"removal after a report":        {[]any{withTTL, expiry, report, removal}, "apps passing"},
		"removal after a registration":  {[]any{withTTL, expiry, &restart, removal}, "apps critical"},
		"unauthorized replacement":      {[]any{polled, sharedWeb("db", health.Definition{})}, "apps passing"},
		"move":                          {[]any{own, move}, "apps passing"},
		"sync and move after a move":    {[]any{own, move, deregister, own, move}, ""},
		"move after a deregistration":   {[]any{own, &catalog.Deregister{Node: "s1", ServiceID: "web"}, move}, ""},
	} {
		v, got := afterCommands(t, c.commands...), ""
		entries, _ := v.Health.Service(v.Catalog, &health.ServiceQuery{Service: "web"}, nil)
		for _, e := range entries {
			got += e.Node.Name + " " + string(e.Worst())
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		if n := v.Shared.Node("apps", nil); n != nil && (n.Instances != len(entries) || n.Checks != len(entries)) {
			t.Errorf("%s: the counts are %+v", name, n)
		}
	}
}

func TestSharedLimits(t *testing.T) {
	existing := sharedWeb("web", health.Definition{TTL: time.Second})
	another, many := *existing, *existing
	another.ServiceID, many.Checks = "other", nil
	for n := range shared.MaxInstanceChecks {
		many.Checks = append(many.Checks, shared.NewCheck{Row: health.Check{ID: fmt.Sprint(n)}})
	}
	for _, c := range []struct {
		node shared.Node
		cmd  *shared.Register
		want string
	}{
		{shared.Node{Instances: shared.MaxInstances, Checks: shared.MaxChecks}, existing, "<nil>"},
		{shared.Node{Instances: shared.MaxInstances - 1}, &another, "<nil>"},
		{shared.Node{Instances: shared.MaxInstances}, &another, "50001 services exceed the limit of 50000"},
		{shared.Node{Checks: shared.MaxChecks}, &many, "exceed the limit of 150000"},
		{shared.Node{}, &many, "257 checks exceed the limit of 256"},
	} {
		tx := afterCommands(t, existing).begin(newRowEncoder(), 2, 1)
		c.node.Name = "apps"
		tx.load(nil, &c.node)
		if got := fmt.Sprint(tx.commit().admitShared(c.cmd)); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s, want %s", c.node, got, c.want)
		}
	}
}

func TestSharedGrowth(t *testing.T) {
	v := afterCommands(t, sharedWeb("web", health.Definition{TCP: "192.0.2.1:80"}))
	moved := sharedWeb("web", health.Definition{TCP: "192.0.2.22:80"})
	moved.Service.Address = "192.0.2.22"
	for cmd, want := range map[any]Growth{
		moved: NoGrowth,
		&shared.Maintain{Row: health.Check{Node: "apps", ID: "m", ServiceID: "web"}, On: true}:   NoGrowth,
		&shared.Register{Node: "apps", ServiceID: "new", Service: &catalog.Service{Name: "web"}}: DiscoveryGrowth,
	} {
		if got := v.Growth(cmd); got != want {
			t.Errorf("%+v: got growth %d, want %d", cmd, got, want)
		}
	}
}

// Log entries without ResetIfMoved must keep their original effect.
func TestSharedResetIfMoved(t *testing.T) {
	for _, reset := range []bool{false, true} {
		first, second := sharedWeb("web", health.Definition{TTL: time.Hour}), sharedWeb("web", health.Definition{TTL: time.Hour})
		second.Service.Address, second.Checks[0].Row.Status, second.ResetIfMoved = "192.0.2.2", health.Critical, reset
		v := afterCommands(t, first, second)
		if row := v.Health.Check("apps", "c"); isCritical(row) != reset || v.Shared.Node("apps", nil).Checks != 1 {
			t.Errorf("ResetIfMoved = %t: got %+v on %+v", reset, row, v.Shared.Node("apps", nil))
		}
		if afterCommands(t, first).Grows(second) {
			t.Errorf("ResetIfMoved = %t: full servers would refuse the new address", reset)
		}
	}
}

// A server of an earlier release must never run a check while ignoring its ExpectStatus or
// ExpectBody. The format of the log entry stops such a server.
func TestSharedExpectationsHaveTheirOwnFormat(t *testing.T) {
	for _, test := range []struct {
		definition shared.Definition
		form       byte
	}{
		{shared.Definition{}, 1},
		{shared.Definition{ExpectStatus: []int{404}}, 2},
		{shared.Definition{ExpectBody: "UP"}, 2},
	} {
		register := sharedWeb("web", health.Definition{})
		register.Checks = append(register.Checks,
			shared.NewCheck{Row: health.Check{ID: "http"}, Definition: &test.definition}, shared.NewCheck{Row: health.Check{ID: "maintenance"}})
		for _, cmd := range []any{register, &shared.Move{Register: *register}} {
			entry := mustEncode(t, cmd)
			if entry[1] != test.form {
				t.Errorf("%T with %+v has format %d, want %d", cmd, test.definition, entry[1], test.form)
			}
			if has := strings.Contains(string(entry), "Expect"); has != (test.form == formatExpect) {
				t.Errorf("%T with %+v is encoded as %q", cmd, test.definition, entry)
			}
		}
		v := afterCommands(t, register)
		if got := v.Shared.Check("apps", "http").Definition; !got.Equal(&test.definition) {
			t.Errorf("stored %+v, want %+v", got, test.definition)
		}
	}
}

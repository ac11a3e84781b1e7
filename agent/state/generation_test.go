package state

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// syncOf is a node name that [logged.run] converts to a RecordSync command for that node.
type syncOf string

// run applies commands, and fails the test if one is refused. An argument of type *View is restored
// as a snapshot, with KeepRegistrations set.
func (l *logged) run(commands ...any) *logged {
	l.t.Helper()
	for _, cmd := range commands {
		switch c := cmd.(type) {
		case syncOf:
			cmd = &RecordSync{Node: string(c), Cluster: l.View().Generation().Cluster, Index: l.View().Index}
		case *View:
			restore := l.upload("upload", c)
			restore.KeepRegistrations, restore.KeepJoining, cmd = true, true, restore
		}
		if r := l.do(cmd); r.Refused() {
			l.t.Fatalf("%T: %v", cmd, r.Err)
		}
	}
	return l
}

func begunCluster(t *testing.T, id byte) *logged {
	return newLogged(t, today).run(&Begin{Cluster: ClusterID{id}})
}

func gossipOf(node string, status health.Status) *health.Register {
	return &health.Register{Node: catalog.Node{Name: node}, Checks: []health.Check{{ID: health.SerfHealth, Status: status}}}
}

func webOn(node, id string, status health.Status) *health.Register {
	return &health.Register{
		Node: catalog.Node{Name: node}, Service: &catalog.Service{ID: id, Name: "web"},
		Checks: []health.Check{{ID: id, ServiceID: id, Status: status}},
	}
}

func nodeWith(id, version string) *health.Register {
	return &health.Register{
		Node:    catalog.Node{Name: "n", ID: id, Meta: map[string]string{"consul-version": version}},
		Service: &catalog.Service{ID: "b", Name: "web"}}
}

const nodeID = "11111111-2222-4333-8444-555555555555"

func webOnApps(id string, checks ...string) *shared.Register {
	r := &shared.Register{Node: "apps", ServiceID: id, Service: &catalog.Service{Name: "web"}, Replace: true}
	for _, check := range checks {
		r.Checks = append(r.Checks, shared.NewCheck{
			Row: health.Check{ID: check, Status: health.Passing}, Definition: &shared.Definition{TTL: time.Minute},
		})
	}
	return r
}

func TestVerdicts(t *testing.T) {
	const unknown, up, down = health.Unconfirmed, health.ConfirmedUp, health.ConfirmedDown
	alive, failed, synced := gossipOf("n", health.Passing), gossipOf("n", health.Critical), syncOf("n")
	web, critical, recovery := webOn("n", "a", health.Passing), webOn("n", "a", health.Critical), &Restore{NewGeneration: true}
	backup := begunCluster(t, 2).run(alive, critical).View()
	for name, c := range map[string]struct {
		commands       []any
		instance, node health.Confirmation
	}{
		"nothing":                   {nil, unknown, unknown},
		"only gossip":               {[]any{alive}, unknown, unknown},
		"failed node":               {[]any{failed}, down, down},
		"registered":                {[]any{alive, web}, up, unknown},
		"external node":             {[]any{webOn("n", "b", health.Critical)}, unknown, up},
		"synced without it":         {[]any{alive, synced}, down, up},
		"node removed after a sync": {[]any{alive, synced, &catalog.Deregister{Node: "n"}, alive}, unknown, unknown},
		"before a recovery":         {[]any{alive, critical, synced, recovery}, unknown, unknown},
		"check after a recovery":    {[]any{alive, web, recovery, critical}, down, unknown},
		"sync after a recovery":     {[]any{alive, web, synced, recovery, synced}, up, up},
		"failure before a recovery": {[]any{failed, web, recovery, synced}, unknown, unknown},
		"drained":                   {[]any{drainOf("n")}, down, unknown},
		"drained before a recovery": {[]any{drainOf("n"), recovery}, unknown, unknown},
		"restored":                  {[]any{alive, backup}, unknown, unknown},
		"sync before a restore":     {[]any{alive, synced, backup}, down, up},
	} {
		t.Run(name, func(t *testing.T) {
			l := begunCluster(t, 1)
			q := &health.HeldQuery{Targets: []health.HeldTarget{{Node: "n", ID: "a", Service: "web"}, {Node: "N", ID: "a"}, {Node: "n"}}}
			for _, cmd := range c.commands {
				var watch mvcc.Watch
				watch.Add(l.View().Gone())
				before, _ := l.View().Query(q, &watch)
				after, _ := l.run(cmd).View().Query(q, nil)
				if fmt.Sprint(before.Value) != fmt.Sprint(after.Value) && (after.Index <= before.Index || !watch.Wait(t.Context(), time.After(time.Minute))) {
					t.Errorf("%T does not wake a blocking query", cmd)
				}
			}
			if got, _ := l.View().Query(q, nil); fmt.Sprint(got.Value) != fmt.Sprint([]health.Confirmation{c.instance, c.instance, c.node}) {
				t.Errorf("got %v, want %v for the instance and %v for the node", got.Value, c.instance, c.node)
			}
			l.checkRestarts()
		})
	}
	if Prepare(&health.HeldQuery{Targets: make([]health.HeldTarget, health.MaxHeldTargets+1)}) == nil {
		t.Error("the number of targets is not limited")
	}
}

func TestOnlyRecoveriesChangeTheGeneration(t *testing.T) {
	l := begunCluster(t, 1)
	first := l.View().Generation()
	second := l.run(&Restore{NewGeneration: true}).View().Generation()
	if third := l.run(&Restore{}, begunCluster(t, 2).View()).View().Generation(); first == second || second != third {
		t.Errorf("the generations are %v, %v after a recovery, and %v after a restore", first, second, third)
	}
}

func TestRecordSync(t *testing.T) {
	l := begunCluster(t, 1).run(gossipOf("n", health.Passing))
	before := l.View()
	record := RecordSync{Node: "n", Cluster: before.Generation().Cluster, Index: before.Index}
	if _, changes := l.run(&record).View().DryRun(&record); changes {
		t.Error("a repetition changes the state")
	}
	if l.View().Portable().Hash() != before.Hash() {
		t.Error("a snapshot file has the record")
	}
	now := l.run(&Restore{NewGeneration: true}).View().Index
	for _, outdated := range []RecordSync{record, {"n", record.Cluster + 1, now}, {"other", record.Cluster, now}} {
		if r := l.do(&outdated); !r.Refused() {
			t.Errorf("%+v is accepted", outdated)
		}
	}
}

func TestRestoreKeepsRegistrations(t *testing.T) {
	alive, a, b := gossipOf("n", health.Passing), webOn("n", "a", health.Passing), webOn("n", "b", health.Passing)
	gone := func(node, id string) any { return &catalog.Deregister{Node: node, ServiceID: id} }
	const same, foreign, recovered = 0, 1, 2
	for name, c := range map[string]struct {
		cluster      int
		saved, later []any
		want         string // the instances, and the counts
	}{
		"deployment":                    {same, []any{alive, a}, []any{b, gone("n", "a")}, "n/b {1 0 1}"},
		"failure":                       {same, []any{alive, a}, []any{webOn("n", "a", health.Critical)}, "n/a:critical {1 0 0}"},
		"removed check":                 {same, []any{alive, webOn("n", "a", health.Critical)}, []any{&catalog.Deregister{Node: "n", CheckID: "a"}}, "n/a {1 0 0}"},
		"new agent":                     {same, nil, []any{alive, a}, "n/a {1 0 0}"},
		"agent left":                    {same, []any{alive, a}, []any{gone("n", "")}, "{0 0 1}"},
		"external node":                 {same, []any{a}, []any{b, gone("n", "a")}, "n/a {0 0 0}"},
		"agent before its sync":         {foreign, []any{alive, a}, []any{alive, b}, "n/a n/b {1 0 0}"},
		"agent after its sync":          {foreign, []any{alive, a}, []any{alive, b, syncOf("n")}, "n/b {1 0 1}"},
		"agent before its gossip check": {foreign, []any{alive, a}, []any{nodeWith(nodeID, "1.21.4")}, "n/a n/b {1 0 0}"},
		"external node with an ID":      {foreign, []any{a}, []any{nodeWith(nodeID, "")}, "n/a {0 0 0}"},
		"external node with a version":  {foreign, []any{a}, []any{nodeWith("", "1.21.4")}, "n/a {0 0 0}"},
		"agent before its join":         {foreign, []any{alive, a}, nil, "n/a {0 0 0}"},
		"shared deployment":             {same, []any{webOnApps("a", "a")}, []any{webOnApps("b", "b"), gone("apps", "a")}, "apps/a:critical apps/b {1 1 0}"},
		"shared without a check":        {same, []any{webOnApps("a")}, []any{gone("apps", "a")}, "{0 0 1}"},
		"shared check replaced":         {same, []any{webOnApps("a", "x", "y")}, []any{webOnApps("a", "z")}, "apps/a {1 0 0}"},
		"shared node removed":           {same, []any{webOnApps("a", "a")}, []any{gone("apps", "a"), gone("apps", "")}, "apps/a:critical {0 1 0}"},
		"shared union":                  {foreign, []any{webOnApps("a", "a")}, []any{webOnApps("b", "b")}, "apps/a apps/b {1 0 0}"},
		"shared check ID reused":        {foreign, []any{webOnApps("a", "c")}, []any{webOnApps("b", "c")}, "apps/b {1 0 1}"},
		"shared instance lost":          {recovered, []any{webOnApps("a")}, nil, "apps/a {0 0 0}"},
		"node has become shared":        {foreign, []any{webOn("apps", "a", health.Passing)}, []any{webOnApps("b", "b")}, "apps/b {1 0 1}"},
		"node is no longer shared":      {foreign, []any{webOnApps("a", "a")}, []any{gossipOf("apps", health.Passing)}, "{0 0 1}"},
	} {
		t.Run(name, func(t *testing.T) {
			l := begunCluster(t, 1).run(c.saved...)
			backup := l.View()
			switch c.cluster {
			case foreign:
				l = begunCluster(t, 2)
			case recovered:
				l = begunCluster(t, 1).run(&Restore{NewGeneration: true})
			}
			_, counts := backup.Keeping(l.run(c.later...).View())
			v, got, checks := l.run(backup).View(), "", 0
			entries, _ := v.Health.Service(v.Catalog, &health.ServiceQuery{Service: "web"}, nil)
			for _, e := range entries {
				got += strings.TrimSuffix(e.Node.Name+"/"+e.Service.ID+":"+string(e.Worst()), ":passing") + " "
				checks += len(e.Checks)
			}
			if got += fmt.Sprintf("{%d %d %d}", counts.Instances, counts.Critical, counts.Omitted); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if n := v.Shared.Node("apps", nil); n != nil && (n.Instances != len(entries) || n.Checks != checks) {
				t.Errorf("the shared node counts %+v", n)
			}
			l.checkRestarts()
			if l.run(l.upload("released", backup)).View().Catalog.CountInstances() != backup.Catalog.CountInstances() {
				t.Error("a command without the field keeps registrations")
			}
		})
	}
}

func TestRestoreOfProtocol10DropsAJoiningAgent(t *testing.T) {
	backup := begunCluster(t, 1).View()
	l := begunCluster(t, 2).run(nodeWith(nodeID, "1.21.4"))
	restore := l.upload("released", backup)
	restore.KeepRegistrations = true
	if n := l.run(restore).View().Catalog.CountInstances(); n != 0 {
		t.Errorf("a released log entry has changed its effect: it keeps %d instances", n)
	}
}

func TestLineage(t *testing.T) {
	recovery := &Restore{NewGeneration: true, RecordLineage: true}
	restore := func(l *logged, snapshot *View, keep bool) *View {
		c := l.upload("upload", snapshot)
		c.KeepRegistrations, c.RecordLineage = keep, true
		l.run(c)
		return snapshot
	}
	other := begunCluster(t, 2).run(webOn("n", "a", health.Passing), recovery, webOn("n", "b", health.Passing)).View()
	for name, c := range map[string]struct {
		change  func(*logged) (source *View)
		certain bool
	}{
		"a recovery":        {func(l *logged) *View { v := l.View(); l.run(recovery); return v }, true},
		"a second recovery": {func(l *logged) *View { v := l.run(recovery).View(); l.run(recovery); return v }, true},
		"a restore":         {func(l *logged) *View { return restore(l, l.View(), true) }, true},
		"another cluster":   {func(l *logged) *View { return restore(l, other, true) }, true},
		"a snapshot from after a recovery": {
			func(l *logged) *View { return restore(l, l.run(recovery).View(), true) }, true,
		},
		"a snapshot from before a recovery, whose registrations may be older": {
			func(l *logged) *View { v := l.View(); return restore(l.run(recovery), v, true) }, false,
		},
		"the same without them":            {func(l *logged) *View { v := l.View(); return restore(l.run(recovery), v, false) }, true},
		"another cluster after a recovery": {func(l *logged) *View { return restore(l.run(recovery), other, true) }, false},
	} {
		l := begunCluster(t, 1).run(webOn("n", "a", health.Passing))
		source := c.change(l)
		want := mvcc.Lineage{Began: l.View().Index, Cluster: source.Generation().Cluster}
		if c.certain {
			want.First, want.Last = source.restored, source.Index
		}
		l.checkRestarts()
		_, got := l.Describe(l.View())
		if got.Age = 0; got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
		if _, got = l.Describe(l.run(&Restore{}).View()); got.Began+got.Cluster+got.First+got.Last != 0 {
			t.Errorf("%s: a later restore of an earlier release leaves %+v", name, got)
		}
	}
}

func TestAgeOfTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLogged(t, today).run(webOn("n", "a", health.Passing))
		time.Sleep(time.Hour)
		unnamed := l.View()
		l.run(&Begin{Cluster: ClusterID{1}})
		time.Sleep(time.Minute)
		l.run(webOn("n", "b", health.Passing), &Restore{NewGeneration: true})
		for v, want := range map[*View]time.Duration{unnamed: 0, l.View(): time.Minute} {
			if _, got := l.Describe(v); got.Age != want {
				t.Errorf("got an age of %v, want %v", got.Age, want)
			}
		}
	})
}

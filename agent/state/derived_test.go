package state

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// randomCatalogCommand adds node checks, tags, names in another letter case and coordinates to randomDrainCommand.
func randomCatalogCommand(r *rand.Rand) any {
	node := fmt.Sprint("n", r.IntN(3))
	status := []health.Status{health.Passing, health.Warning, health.Critical}[r.IntN(3)]
	switch r.IntN(12) {
	case 0:
		return &health.Register{
			Node: catalog.Node{Name: node, Address: fmt.Sprint(r.IntN(2))}, SkipNodeUpdate: r.IntN(2) == 0,
			Checks: []health.Check{{ID: []string{"disk", health.SerfHealth}[r.IntN(2)], Status: status}},
		}
	case 1:
		return &catalog.Deregister{Node: node, CheckID: []string{"disk", "s0"}[r.IntN(2)]}
	case 2, 3:
		register := webOn(node, fmt.Sprint("s", r.IntN(3)), status)
		register.Service.Name = []string{"web0", "WEB0", "web", "web1", "db"}[r.IntN(5)]
		register.Service.Tags = []string{"a", "b", "a", "c"}[r.IntN(3):][:r.IntN(3)]
		return register
	case 4:
		return &health.DeleteTrafficPolicy{Service: fmt.Sprint("web", r.IntN(2))}
	case 5:
		return &catalog.SetCoordinates{Coordinates: []catalog.Coordinate{{Node: node, Height: r.Float64()}}}
	}
	return randomDrainCommand(r)
}

// runCatalogModel calls check after each of many random commands, some of which restore an earlier state.
func runCatalogModel(t *testing.T, check func(where string, r *rand.Rand, before, v *View)) {
	for seed := range uint64(8) {
		r, l := rand.New(rand.NewPCG(seed, 2)), begunCluster(t, 1)
		backup := l.View()
		for step := range 200 {
			before, cmd := l.View(), randomCatalogCommand(r)
			switch step % 50 {
			case 30:
				backup = before
			case 45:
				cmd = l.upload(fmt.Sprint(step), backup)
			}
			l.do(cmd)
			check(fmt.Sprintf("seed %d, step %d (%T)", seed, step, cmd), r, before, l.View())
		}
	}
}

// plainSummary computes a summary from the entries that clients get.
func plainSummary(v *View, seesNode, seesService func(string) bool) *health.Summary {
	out := &health.Summary{Services: []health.ServiceSummary{}, Nodes: []health.NodeSummary{}}
	nodes, _ := v.Catalog.Nodes(&catalog.Nodes{}, nil)
	for _, n := range nodes {
		checks, _ := v.Health.NodeChecks(&health.NodeChecks{Node: n.Name}, nil)
		own := health.Entry{Checks: slices.DeleteFunc(checks, func(c *health.Check) bool { return c.ServiceID != "" })}
		if seesNode(n.Name) {
			out.Nodes = append(out.Nodes, health.NodeSummary{Name: n.Name, Address: n.Address, Status: own.Worst()})
		}
	}
	services, _ := v.Catalog.Services(&catalog.Services{}, nil)
	for _, named := range services {
		entries, _ := v.Health.Service(v.Catalog, &health.ServiceQuery{Service: named.Name}, nil)
		s := health.ServiceSummary{Tags: []string{}, FailOpen: slices.ContainsFunc(entries, func(e health.Entry) bool { return e.FailOpen })}
		for _, e := range entries {
			if !seesNode(e.Node.Name) || !seesService(e.Service.Name) {
				continue
			}
			stored := v.Health.Entry(v.Catalog, v.Catalog.Instance(e.Node.Name, e.Service.ID))
			if s.Name == "" {
				s.Name = e.Service.Name
			}
			for _, tag := range stored.Service.Tags {
				if !slices.Contains(s.Tags, tag) {
					s.Tags = append(s.Tags, tag)
				}
			}
			n := &out.Nodes[slices.IndexFunc(out.Nodes, func(n health.NodeSummary) bool { return n.Name == e.Node.Name })]
			count := func(condition bool, counters ...*int) {
				for _, c := range counters {
					if condition {
						*c++
					}
				}
			}
			status := stored.Worst()
			count(status == health.Passing, &s.Counts.Passing, &n.Counts.Passing)
			count(status == health.Warning, &s.Counts.Warning, &n.Counts.Warning)
			count(status == health.Critical, &s.Counts.Critical, &n.Counts.Critical)
			count(e.Drained(), &s.Drained, &n.Drained)
			count(e.Drained() && status == health.Critical, &s.DrainedCritical, &n.DrainedCritical)
			count(e.HasDrain(), &s.WithDrain)
			count(e.Canary(), &s.Canaries)
		}
		if s.Name != "" {
			out.Services = append(out.Services, s)
		}
	}
	return out
}

func TestIncrementalListsEqualTheFullComputation(t *testing.T) {
	all := func(string) bool { return true }
	runCatalogModel(t, func(where string, r *rand.Rand, before, now *View) {
		if r.IntN(3) == 0 {
			return // changes accumulate
		}
		views := []*View{now}
		if r.IntN(4) == 0 {
			views = append(views, before) // a slow reader
		}
		if past, _, err := now.AsOf(mvcc.PointInTime{Index: max(1, now.Index-r.Uint64N(min(5, now.Index)))}, time.Time{}); err == nil {
			views = append(views, past)
		}
		hiddenNode, hiddenService := fmt.Sprint("n", r.IntN(4)), []string{"web0", "WEB0", "web1", "none"}[r.IntN(4)]
		seesNode, seesService := func(name string) bool { return name != hiddenNode }, func(name string) bool { return name != hiddenService }
		for i, v := range views {
			summary := func(seesNode, seesService func(string) bool) *health.Summary {
				s, _ := v.Summary(seesNode, seesService, nil)
				return s
			}
			services, _ := v.services(&catalog.Services{}, nil)
			fullServices, _ := v.Catalog.Services(&catalog.Services{}, nil)
			full := v.Health.Summarize(v.Catalog, v.Health.Tally(v.Catalog, nil), all, all)
			for name, c := range map[string]struct{ got, want any }{
				"services":                {services, fullServices},
				"full summary":            {full, plainSummary(v, all, all)},
				"summary":                 {summary(nil, nil), full},
				"summary without a node":  {summary(seesNode, nil), plainSummary(v, seesNode, all)},
				"summary without service": {summary(nil, seesService), plainSummary(v, all, seesService)},
				"summary without both":    {summary(seesNode, seesService), plainSummary(v, seesNode, seesService)},
			} {
				if !reflect.DeepEqual(c.got, c.want) {
					t.Fatalf("%s, view %d: the %s is\n%+v, want\n%+v", where, i, name, c.got, c.want)
				}
			}
		}
	})
}

func TestListsReadOnlyTheServicesThatChanged(t *testing.T) {
	allocations := func(others int) float64 {
		l := begunCluster(t, 1)
		for i := range others {
			other := webOn("n", fmt.Sprint(i), health.Passing)
			other.Service.Name = "other"
			l.do(other)
		}
		var views []*View
		for _, status := range []health.Status{health.Passing, health.Critical} {
			views = append(views, l.run(webOn("n", "web", status)).View())
		}
		if got, _ := views[0].services(&catalog.Services{}, nil); len(got) != 2 {
			t.Fatalf("got the services %v", got)
		}
		tags := (*views[0].derived.tags.Load())[0].Value
		n := testing.AllocsPerRun(2, func() {
			for _, v := range views {
				v.Summary(nil, nil, nil)
				v.services(&catalog.Services{}, nil)
			}
		})
		if &tags[0] != &(*views[0].derived.tags.Load())[0].Value[0] {
			t.Error("the tags of an unchanged service were merged again")
		}
		return n
	}
	if few, many := allocations(1), allocations(500); many > few+250 {
		t.Errorf("a change takes %v allocations beside 1 instance, and %v beside 500", few, many)
	}
}

// The index of each cached list must change whenever the list does, and IndexOf must watch every
// row that can change it. Caches reuse a list while its index is the same, and a cached blocking
// query watches only what IndexOf adds.
func TestIndexCoversEachCachedList(t *testing.T) {
	rack := map[string]string{"rack": "1"}
	queries := []any{
		&catalog.Services{}, &catalog.Services{NodeMeta: rack}, &catalog.Instances{}, &catalog.Instances{NodeMeta: rack},
		&catalog.Coordinates{}, catalog.CoordinatesAmong([]string{"n0", "n1"}), &health.SummaryQuery{}, &health.NodeChecks{Node: "n0", Drains: true},
		&catalog.NodeServices{Node: "n0"},
	}
	for _, state := range []string{"any", "critical", "passing"} {
		queries = append(queries, &health.StateChecks{State: state}, &health.StateChecks{State: state, NodeMeta: rack})
	}
	watches := make([]mvcc.Watch, len(queries))
	var watched *View
	runCatalogModel(t, func(where string, _ *rand.Rand, before, v *View) {
		for i, q := range queries {
			old, _ := before.Query(q, nil)
			now, _ := v.Query(q, nil)
			changed := !reflect.DeepEqual(old.Value, now.Value) && before.Epoch() == v.Epoch()
			if changed && now.Changed <= old.Changed {
				t.Fatalf("%s: %T%+v changed, but its index went from %d to %d", where, q, q, old.Changed, now.Changed)
			}
			if !ServerCacheable(q) {
				continue
			}
			if changed && watched == before && !watches[i].Wait(t.Context(), time.After(time.Minute)) {
				t.Fatalf("%s: %T%+v changed without waking its watcher", where, q, q)
			}
			watches[i].Reset()
			if index, _ := v.IndexOf(q, &watches[i]); index != now.Changed {
				t.Fatalf("%s: IndexOf(%T%+v) is %d, want %d", where, q, q, index, now.Changed)
			}
		}
		watched = v
	})
}

package overview

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

func TestAvailabilityFollowsTheDistribution(t *testing.T) {
	warns := health.Check{Type: "ttl", Status: health.Warning}
	for name, c := range map[string]struct {
		checks          []health.Check
		onlyPassing     bool
		available, down int
	}{
		"warnings":              {[]health.Check{warns, warns}, false, 2, 0},
		"only_passing":          {[]health.Check{warns, warns}, true, 0, 1},
		"one passes":            {[]health.Check{warns, passing}, true, 1, 0},
		"a warning and a crash": {[]health.Check{warns, failed}, true, 0, 1},
	} {
		src := after(register("web", "a", c.checks[0]), register("web", "b", c.checks[1])).source()
		got := Build(&Query{OnlyPassing: c.onlyPassing}, src).Totals
		if src.OnlyPassing = c.onlyPassing; got.Available != c.available || got.Down != c.down || len(DownServices(src, src.At)) != c.down {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestCrashLoopIsNamed(t *testing.T) {
	src := after(register("web", "a", failed)).source()
	src.History = &history{restarts: true}
	if got, want := Build(&Query{}, src).Causes[0].Text, "in a crash loop"; got[len(got)-len(want):] != want {
		t.Errorf("got %s", got)
	}
}

func TestTagsWithoutInstance(t *testing.T) {
	tagged := func(id string, tags ...string) edit {
		return func(c *catalog.Txn, _ *health.Txn) {
			c.SetNode(catalog.Node{Name: "a"})
			c.SetService(catalog.Service{Node: "a", ID: id, Name: "db", Tags: tags})
		}
	}
	remove := func(id string) edit { return func(c *catalog.Txn, _ *health.Txn) { c.DeleteService("a", id) } }
	primary, replica := tagged("1", "primary", "v1"), tagged("2", "replica", "V1")
	for name, c := range map[string]struct {
		edits []edit
		want  string
	}{
		"deregistered":      {[]edit{primary, replica, remove("1")}, "[primary]"},
		"demoted":           {[]edit{primary, tagged("1", "replica", "v1")}, "[primary]"},
		"a failover":        {[]edit{primary, replica, remove("1"), tagged("2", "PRIMARY", "v1", "replica")}, "[]"},
		"the whole service": {[]edit{primary, remove("1")}, "[]"},
	} {
		w := after(c.edits...)
		var restarted Removals
		restarted.Remember(w.removals.Tags())
		var got []string
		for _, r := range WithoutInstance(restarted.Tags(), w.Catalog, w.At) {
			got = append(got, r.Tag)
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
	var all Removals
	for i := range 3 * maxTagRemovals {
		all.Remember([]Removal{{Service: "db", Tag: fmt.Sprint(i), Time: int64(i)}})
	}
	if n := len(all.Tags()); n > 2*maxTagRemovals || n < maxTagRemovals {
		t.Errorf("%d are remembered", n)
	}
}

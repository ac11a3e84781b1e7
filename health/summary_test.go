package health_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

func summary(s *health.Summary) string {
	var out []string
	for _, s := range s.Services {
		out = append(out, fmt.Sprintf("%s%v %d/%d/%d", s.Name, s.Tags, s.Counts.Passing, s.Counts.Warning, s.Counts.Critical))
	}
	for _, n := range s.Nodes {
		out = append(out, fmt.Sprintf("%s=%s %d/%d/%d", n.Name, n.Status, n.Counts.Passing, n.Counts.Warning, n.Counts.Critical))
	}
	return strings.Join(out, ", ")
}

func TestSummary(t *testing.T) {
	all := func(string) bool { return true }
	but := func(hidden string) func(string) bool {
		return func(name string) bool { return !strings.EqualFold(name, hidden) }
	}
	for _, c := range []struct {
		what                string
		checks              []op
		nodes, servicesSeen func(string) bool
		want                string
	}{
		{"no checks", nil, all, all, "db[] 1/0/0, Web[A b a] 4/0/0, n1=passing 3/0/0, n10=passing 1/0/0, N2=passing 1/0/0"},
		{"of an instance", []op{check("n1", "c", "w", health.Warning), check("n1", "d", "w", "odd")}, all, all,
			"db[] 1/0/0, Web[A b a] 3/1/0, n1=passing 2/1/0, n10=passing 1/0/0, N2=passing 1/0/0"},
		{"the worst one of a node counts for all on it", []op{check("N2", "c", "", health.Critical), check("n2", "d", "w1", health.Warning)}, all, all,
			"db[] 1/0/0, Web[A b a] 3/0/1, n1=passing 3/0/0, n10=passing 1/0/0, N2=critical 0/0/1"},
		{"an unknown status counts as a warning", []op{check("n1", "c", "w", "Passing"), check("N2", "c", "", "odd")}, all, all,
			"db[] 1/0/0, Web[A b a] 2/2/0, n1=passing 2/1/0, n10=passing 1/0/0, N2=warning 0/1/0"},
		{"an unknown status beside a critical one", []op{check("N2", "c", "", "odd"), check("N2", "d", "", health.Critical)}, all, all,
			"db[] 1/0/0, Web[A b a] 3/0/1, n1=passing 3/0/0, n10=passing 1/0/0, N2=critical 0/0/1"},
		{"without a node", nil, but("n1"), all, "web[] 2/0/0, n10=passing 1/0/0, N2=passing 1/0/0"},
		{"without a service", nil, all, but("web"), "db[] 1/0/0, n1=passing 1/0/0, n10=passing 0/0/0, N2=passing 0/0/0"},
	} {
		checks := after(c.checks...)
		got := checks.Summarize(services(), checks.Tally(services(), nil), c.nodes, c.servicesSeen)
		if summary(got) != c.want {
			t.Errorf("%s: got  %s\nwant %s", c.what, summary(got), c.want)
		}
	}
}

func TestSummaryIsWatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, w := after(check("n1", "c", "", health.Passing)), &mvcc.Watch{}
		before := table.SummaryIndex(catalog.NewTable(), w)
		next := step(table, 9, check("n1", "c", "", health.Critical))
		if now := next.SummaryIndex(catalog.NewTable(), nil); !w.Wait(t.Context(), time.After(time.Second)) || now != 9 {
			t.Errorf("a check that turned woke nobody, or left the index at %d, which was %d", now, before)
		}
	})
}

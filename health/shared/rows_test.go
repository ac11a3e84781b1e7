package shared

import (
	"fmt"
	"testing"
)

func TestRunner(t *testing.T) {
	all := &Node{Members: []Member{{ID: "a"}, {ID: "b"}, {ID: "c"}}}
	rest, counts := &Node{Members: Others(all.Members, "c")}, map[string]int{}
	for n := range 3000 {
		c := &Check{ID: fmt.Sprint("service:web-", n)}
		before, after := all.Runner(c).ID, rest.Runner(c).ID
		if counts[before]++; before != "c" && after != before {
			t.Fatalf("%s moved from %s to %s when c left", c.ID, before, after)
		}
		if c.TakenBy = "c"; all.Runner(c).ID != "c" || rest.Runner(c).ID != after {
			t.Fatalf("%s must stay with the member that took it over, while that is a member", c.ID)
		}
	}
	// Compare the exact number of checks per member, because servers of different releases must
	// assign each check to the same member.
	if got, want := fmt.Sprint(counts), "map[a:1030 b:977 c:993]"; got != want {
		t.Errorf("got the shares %s, want %s", got, want)
	}
}

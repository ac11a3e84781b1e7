package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
)

func TestDistributeForANamedPort(t *testing.T) {
	// build creates an instance from its ID. The instance has the named port if the ID contains
	// "+". The ID's first letter gives its role: a stable instance, a canary with 10%, a primary
	// with 100%, a failed primary, a last resort, or an instance in the caller's zone or another
	// one.
	build := func(id string) Entry {
		s := &catalog.Service{ID: id, Port: 80, Weights: catalog.Weights{Passing: 1, Warning: 1}, Locality: &catalog.Locality{Zone: "here"}}
		if strings.Contains(id, "+") {
			s.Ports = catalog.Ports{{Name: "http", Port: 80, Default: true}, {Name: "grpc", Port: 90}}
		}
		e := Entry{Node: new(catalog.Node), Service: s}
		switch id[0] {
		case 'c':
			e.Group, e.GroupShare = 1, 1000
		case 'p':
			e.Group, e.GroupShare = 1, 10000
		case 'f':
			e.Group, e.GroupShare, e.Checks = 1, 10000, []*Check{{Status: Critical}}
		case 'l':
			s.Weights.Warning, e.Checks = 0, []*Check{{Status: Warning}}
		case 'h':
			e.MaxOverloadPercent = 1000
		case 'o':
			e.MaxOverloadPercent, s.Locality.Zone = 1000, "there"
		}
		return e
	}
	for _, c := range []struct {
		instances, tiers string
		withheld         bool
		listed           int
	}{
		{"s+ s2+", "s+:50 s2+:50", false, 1},
		{"s s2+ c+", "s2+:90 c+:10", false, 1},
		{"s c+", "c+:100", false, 1},
		{"s+ c", "s+:100", false, 1},
		{"s c", "", false, 0},
		{"p s+", "", true, 0},
		{"s l+", "", true, 0},
		{"f s+", "s+:100", false, 1},
		{"l+ l2", "l+:100", false, 1},
		{"p p2+ s+ s2", "p2+:100 | s+:0", false, 1},
		{"s s2+ l+", "s2+:100 | l+:0", false, 2},
		{"p+ s l+", "p+:100 | l+:0", false, 1},
		{"h o+", "o+:100", false, 1},
		{"h+ h2 o+", "h+:100 | o+:0", false, 1},
	} {
		var entries []Entry
		for id := range strings.FieldsSeq(c.instances) {
			entries = append(entries, build(id))
		}
		d := Distribute(entries, Caller{Port: "GRPC", Zone: "here"})
		var tiers []string
		shares := len(d.Excluded)
		for _, tier := range d.Tiers {
			var texts []string
			for _, s := range tier {
				texts = append(texts, fmt.Sprintf("%s:%.0f", s.Entry.Service.ID, 100*s.Fraction))
			}
			tiers, shares = append(tiers, strings.Join(texts, " ")), shares+len(tier)
		}
		if got := strings.Join(tiers, " | "); got != c.tiers || d.Withheld != c.withheld || d.ListedTiers() != c.listed || shares != len(entries) {
			t.Errorf("%s: got %q, withheld %t, %d listed tiers and %d shares; want %+v", c.instances, got, d.Withheld, d.ListedTiers(), shares, c)
		}
	}
}

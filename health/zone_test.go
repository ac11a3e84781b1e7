package health_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// sharesIn returns the share of the traffic from the zone caller that each instance gets, by its ID.
// layout has a ZONE:WEIGHT pair for each instance, such as "a:2 b:1". overload is their
// MaxOverloadPercent.
func sharesIn(layout string, overload int, caller string) map[string]float64 {
	var entries []health.Entry
	for i, field := range strings.Fields(layout) {
		zone, number, _ := strings.Cut(field, ":")
		e := health.Entry{Node: &catalog.Node{}, Service: &catalog.Service{ID: fmt.Sprint(i)}, MaxOverloadPercent: overload}
		if e.Service.Locality = (&catalog.Locality{Zone: zone}); i%2 == 1 { // the node's zone applies too
			e.Node.Locality, e.Service.Locality = e.Service.Locality, nil
		}
		fmt.Sscan(number, &e.Service.Weights.Passing)
		entries = append(entries, e)
	}
	total, shares, first := 0, map[string]float64{}, health.Distribute(entries, health.Caller{Zone: caller}).First()
	for _, s := range first {
		total += s.Weight
	}
	for _, s := range first {
		shares[s.Entry.Service.ID] = float64(s.Weight) / float64(total)
	}
	return shares
}

func TestPreferZone(t *testing.T) {
	for _, tt := range []struct {
		layout, caller string
		overload       int
		want           string // percentages, with "-" for a standby instance
	}{
		{"a:2 b:2 c:2", "b", 50, "- 100 -"},
		{"a:2 b:1 c:2", "b", 50, "5 90 5"},
		{"a:95 b:5", "b", 50, "85 15"},
		{"a:95 b:5", "a", 50, "100 -"},
		{"a:5 a:3 b:1 c:3", "b", 20, "44 26 30 -"},
		{"a:1 b:3 b:1", "b", 50, "- 75 25"},
		{"a:1 b:1", "b", 0, "50 50"},
		{"a:1 b:1", "", 50, "50 50"},
		{"a:1 b:1", "c", 50, "50 50"},
		{"a:1 b:1 :2", "b", 50, "25 25 50"},
	} {
		got := slices.Repeat([]string{"-"}, len(strings.Fields(tt.layout)))
		for id, share := range sharesIn(tt.layout, tt.overload, tt.caller) {
			got[id[0]-'0'] = fmt.Sprintf("%.0f", 100*share)
		}
		if text := strings.Join(got, " "); text != tt.want {
			t.Errorf("%s from %q: got %s, want %s", tt.layout, tt.caller, text, tt.want)
		}
	}
}

// If all zones send the same amount of traffic, no instance exceeds its weighted share by more than
// MaxOverloadPercent.
func TestPreferZoneLimitsOverload(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		layout, zones, overload := "", map[string]bool{}, 1+random.IntN(200)
		for range 1 + random.IntN(12) {
			zone := string(rune('a' + random.IntN(4)))
			layout, zones[zone] = fmt.Sprintf("%s %s:%d", layout, zone, 1+random.IntN(100)), true
		}
		load := map[string]float64{}
		for caller := range zones {
			for id, share := range sharesIn(layout, overload, caller) {
				load[id] += share / float64(len(zones))
			}
		}
		for id, fair := range sharesIn(layout, 0, "") {
			if load[id] > fair*(1+float64(overload)/100)+1e-4 {
				t.Fatalf("%s with %d%%: instance %s gets %f, and its share is %f", layout, overload, id, load[id], fair)
			}
		}
	}
}

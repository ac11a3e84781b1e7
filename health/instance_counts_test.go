package health

import "testing"

func TestMostDegradedFirst(t *testing.T) {
	ordered := []InstanceCounts{
		{Service: "two of four failed", Passing: 2, Critical: 2},
		{Service: "one of two failed", Passing: 1, Critical: 1},
		{Service: "three of seven failed", Passing: 1, Warning: 1, Critical: 3, Maintenance: 1, Drained: 1},
		{Service: "five of twenty failed", Passing: 15, Critical: 5},
		{Service: "planned work", Maintenance: 1, Drained: 1},
		{Service: "a warning", Passing: 3, Warning: 1},
		{Service: "healthy", Passing: 9},
	}
	for i, a := range ordered {
		for _, b := range ordered[i+1:] {
			if MostDegradedFirst(a, b) >= 0 || MostDegradedFirst(b, a) <= 0 {
				t.Errorf("%q does not come before %q", a.Service, b.Service)
			}
		}
	}
}

package doctor

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

func TestUnknownStatusFailsOnlyWithOnlyPassing(t *testing.T) {
	entries := []health.Entry{{
		Node: &catalog.Node{Name: "n"}, Service: &catalog.Service{ID: "web"},
		Checks: []*health.Check{{ID: "disk", ServiceID: "web", Status: "Passing"}},
	}}
	if failing, example, _ := failingChecks(entries, false); failing != 0 {
		t.Errorf("an available instance counts as failing: %s", example)
	}
	if failing, example, _ := failingChecks(entries, true); failing != 1 || !strings.Contains(example, `is in the unknown status "Passing"`) {
		t.Errorf("with only_passing, got %d and %q", failing, example)
	}
}

// The doctor names the fault that "muster status" names, in whatever order the checks are listed.
func TestFailingChecksNameTheMainObstacle(t *testing.T) {
	critical := func(id, instance string) *health.Check {
		return &health.Check{ID: id, ServiceID: instance, Status: health.Critical}
	}
	port := critical("port", "web")
	for _, c := range []struct {
		other   *health.Check
		failing int
		example string
	}{
		{critical("disk", ""), 1, `check "disk"`},
		{critical(health.ServiceMaintenancePrefix+"web", "web"), 0, "maintenance mode is on"},
		{critical(health.SerfHealth, ""), 0, "The agent of n has failed"},
	} {
		for _, checks := range [][]*health.Check{{port, c.other}, {c.other, port}} {
			entries := []health.Entry{{Node: &catalog.Node{Name: "n"}, Service: &catalog.Service{ID: "web"}, Checks: checks}}
			if failing, example, _ := failingChecks(entries, false); failing != c.failing || !strings.Contains(example, c.example) {
				t.Errorf("with %s before %s, got %d and %q, want %d and %q", checks[0].ID, checks[1].ID, failing, example, c.failing, c.example)
			}
		}
	}
}

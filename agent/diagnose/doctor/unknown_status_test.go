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

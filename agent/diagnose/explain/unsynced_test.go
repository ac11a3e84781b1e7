package explain

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

func TestRemedyNamesTheTokenOfTheSource(t *testing.T) {
	for kind, want := range map[string]string{check.Container: "config_file_service_registration", check.TCP: "service's definition"} {
		own := local.CheckDetail{Check: &health.Check{Type: kind}}
		s := &local.InstanceState{Service: &catalog.Service{Name: "web"}, FromFile: true, Checks: []local.CheckDetail{own}}
		if got := replaceServiceToken(s); !strings.Contains(got, want) {
			t.Errorf("%s: got %q", kind, got)
		}
	}
}

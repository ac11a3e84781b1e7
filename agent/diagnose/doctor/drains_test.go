package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/health"
)

func TestAbandonedDrains(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	drain := func(node string, age time.Duration, registered bool) health.DrainStatus {
		return health.DrainStatus{Drain: &health.Drain{Target: health.DrainTarget{Node: node}, At: now.Add(-age).UnixMilli()}, Registered: registered}
	}
	var f findings
	f.reportDrains([]health.DrainStatus{drain("rebooting", time.Hour, false), drain("spare", 48*time.Hour, true), drain("sold; reboot", 24*time.Hour, false)}, now)
	if len(f.notes) != 2 || len(f.unchecked) != 0 || len(f.found) != 1 ||
		f.found[0].Command != "muster undrain -node='sold; reboot'" || !strings.Contains(f.found[0].Summary, "2026-01-01 03:04:05 UTC") {
		t.Errorf("got the findings %+v and the notes %+v", f.found, f.notes)
	}
}

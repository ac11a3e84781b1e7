package overview

import (
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

func TestMainObstacle(t *testing.T) {
	critical := func(id string) *health.Check { return &health.Check{ID: id, Status: health.Critical} }
	disk, port, agent := critical("disk"), critical("port"), critical(health.SerfHealth)
	maintenance := critical(health.ServiceMaintenancePrefix + "web")
	slow := &health.Check{ID: "slow", Status: health.Warning}
	for name, c := range map[string]struct {
		checks      []*health.Check
		onlyPassing bool
		want        *health.Check
		kind        Kind
	}{
		"a warning":                   {[]*health.Check{slow}, false, nil, ""},
		"a warning with only_passing": {[]*health.Check{slow}, true, slow, Check},
		"two checks":                  {[]*health.Check{disk, port, slow}, false, port, Check},
		"a failed node":               {[]*health.Check{disk, agent, port}, false, agent, NodeFailed},
		"maintenance on that node":    {[]*health.Check{agent, maintenance, port}, false, maintenance, Maintenance},
	} {
		e := &health.Entry{Service: &catalog.Service{ID: "web"}, Checks: c.checks}
		if got, kind := MainObstacle(e, c.onlyPassing); got != c.want || kind != c.kind {
			t.Errorf("%s: got %+v of kind %q, want %+v of kind %q", name, got, kind, c.want, c.kind)
		}
	}
}

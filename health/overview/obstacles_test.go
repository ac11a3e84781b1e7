package overview

import (
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

func TestMainObstacle(t *testing.T) {
	critical := func(id, instance string) *health.Check {
		return &health.Check{ID: id, ServiceID: instance, Status: health.Critical}
	}
	http, port, disk, agent := critical("http", "web"), critical("port", "web"), critical("disk", ""), critical(health.SerfHealth, "")
	maintenance := critical(health.ServiceMaintenancePrefix+"web", "web")
	slow := &health.Check{ID: "slow", ServiceID: "web", Status: health.Warning}
	for name, c := range map[string]struct {
		checks      []*health.Check
		onlyPassing bool
		want        *health.Check
		kind        Kind
	}{
		"a warning":                   {[]*health.Check{slow}, false, nil, ""},
		"a warning with only_passing": {[]*health.Check{slow}, true, slow, Check},
		"two checks":                  {[]*health.Check{slow, http, port}, true, http, Check},
		"a check of the node":         {[]*health.Check{port, disk}, false, disk, NodeCheck},
		"maintenance":                 {[]*health.Check{port, maintenance}, false, maintenance, Maintenance},
		"a failed node":               {[]*health.Check{disk, agent, port}, false, agent, NodeFailed},
		"maintenance on that node":    {[]*health.Check{agent, maintenance, port}, false, agent, NodeFailed},
	} {
		e := &health.Entry{Service: &catalog.Service{ID: "web"}, Checks: c.checks}
		if got, kind := MainObstacle(e, c.onlyPassing); got != c.want || kind != c.kind {
			t.Errorf("%s: got %+v of kind %q, want %+v of kind %q", name, got, kind, c.want, c.kind)
		}
	}
}

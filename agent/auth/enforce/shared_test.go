package enforce

import (
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
)

// The leader authorizes commands on shared nodes, because the server that received the request may
// not know the instance yet.
func TestSharedCommandsNeedTheService(t *testing.T) {
	s := newServer(t)
	s.token("both", `service "web" { policy = "write" } service "db" { policy = "write" }`)
	s.token("db", `service "db" { policy = "write" } service "web" { policy = "read" }`)
	web := shared.Register{Node: "apps", ServiceID: "w", Service: &catalog.Service{Name: "web"}, Checks: []shared.NewCheck{{Row: health.Check{ID: "c"}}}}
	s.apply(&web)
	s.apply(&shared.Join{Node: "apps", Member: shared.Member{ID: "id", Name: "s1"}})
	s.apply(&health.Register{Node: catalog.Node{Name: "s1", Address: "192.0.2.1"}, Service: &catalog.Service{ID: "own", Name: "web"}})
	for _, cmd := range []any{
		&shared.Register{Node: "apps", ServiceID: "own", Service: &catalog.Service{Name: "db"}},
		&shared.Register{Node: "apps", ServiceID: "new", Service: web.Service},
		&shared.Register{Node: "apps", ServiceID: "w", Service: &catalog.Service{Name: "db"}},
		&shared.Register{Node: "apps", ServiceID: "w"},
		&shared.Move{Register: web},
		&shared.Deregister{Node: "apps", ID: "w"},
		&shared.Deregister{Node: "apps", ID: "c", OfCheck: true},
		&shared.Maintain{Row: health.Check{Node: "apps", ServiceID: "w"}},
		&shared.Report{Node: "apps", CheckID: "c"},
	} {
		if s.Write(s.View(), "db", cmd) == nil || s.Write(s.View(), "both", cmd) != nil {
			t.Errorf("%T%+v must need service:write on web, and no node permission", cmd, cmd)
		}
	}
}

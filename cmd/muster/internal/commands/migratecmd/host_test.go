package migratecmd

import (
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/migration"
)

// Muster trims the addresses in a copy. That must not count as a difference, or every pass would write it again.
func TestTrimmedCopyIsUpToDate(t *testing.T) {
	hostWith := func(address string) *host {
		all := hosts{}
		all.addNode(catalog.Node{Name: "n", Address: address})
		all.addService(catalog.Service{Node: "n", ID: "web", Name: "web", Address: address})
		return all["n"]
	}
	if change := hostWith("192.0.2.1 ").changeFrom(hostWith("192.0.2.1")); len(change.register) > 0 {
		t.Errorf("got %+v", change)
	}
}

func TestNamedPortsInAMigration(t *testing.T) {
	all := hosts{}
	all.addNode(catalog.Node{Name: "n", Address: "192.0.2.1"})
	all.addService(catalog.Service{Node: "n", ID: "web", Name: "web", Ports: catalog.Ports{{Name: "grpc", Port: 90}, {Name: "http", Port: 80, Default: true}}})
	for origin, ports := range map[string]int{migration.FromMuster: 0, migration.FromConsul: 2} {
		copied, _ := all["n"].mirror(origin)
		if s := copied.services["web"]; s.Port != 80 || len(s.Ports) != ports || len(all["n"].services["web"].Ports) != 2 {
			t.Errorf("the copy from %s is %+v", origin, s)
		}
	}
}

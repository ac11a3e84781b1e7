package migratecmd

import (
	"testing"

	"github.com/muster-sd/muster/catalog"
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

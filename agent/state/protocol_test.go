package state

import (
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

func TestRecordedProtocol(t *testing.T) {
	l := newLogged(t, today)
	backup := l.View()
	l.do(&RecordProtocol{Version: recordVersion + 1})
	l.do(&RecordProtocol{Version: recordVersion})
	l.do(l.upload("u", backup))
	v := l.View()
	if needed, _ := v.MinProtocol(); v.ProvenVersion() != recordVersion+1 || needed != recordVersion+1 {
		t.Errorf("after a lower version and a restore, the state proves %d and needs %d", v.ProvenVersion(), needed)
	}
	if needed, cause := v.Portable().MinProtocol(); needed != FirstVersion {
		t.Errorf("a snapshot file needs version %d for %s", needed, cause)
	}
	l.checkRestarts()
}

// A server must also be able to replay commands that left no row in the state, so those commands
// count toward the minimum protocol version.
func TestLoggedCommandsRaiseMinProtocol(t *testing.T) {
	l := newLogged(t, today)
	l.do(&AbortRestore{})
	if needed, cause := l.MinProtocol(); needed != RestoreVersion {
		t.Errorf("got version %d for %q, want %d", needed, cause, RestoreVersion)
	}
}

// Two nodes must not get the same ID even if strings.EqualFold considers their names equal,
// although they have different keys in the catalog.
func TestNodesDoNotShareAnID(t *testing.T) {
	const id, first, second = "aaaaaaaa-1111-2222-3333-444444444444", "ΚΟΜΒΟΣ", "κομβος"
	register := func(l *logged) {
		for _, name := range []string{first, second} {
			l.do(&health.Register{Node: catalog.Node{ID: id, Name: name, Address: "10.0.0.1"}})
		}
	}
	expect := func(l *logged, nodes, withID int) {
		t.Helper()
		all, _ := l.View().Catalog.Nodes(&catalog.Nodes{}, nil)
		holders := 0
		for _, n := range all {
			if n.ID == id {
				holders++
			}
		}
		if found := l.View().Catalog.NodeByID(id); len(all) != nodes || holders != withID || found == nil || found.Name != second {
			t.Errorf("got %d nodes, %d with the ID, which finds %+v; want %d, %d and %s", len(all), holders, found, nodes, withID, second)
		}
	}
	current := newLogged(t, today)
	current.do(&RecordProtocol{Version: recordVersion})
	register(current)
	expect(current, 1, 1)

	upgraded := newLogged(t, today)
	register(upgraded)
	expect(upgraded, 2, 2) // old entries keep their effect
	backup := upgraded.View()
	upgraded.do(&RecordProtocol{Version: recordVersion})
	expect(upgraded, 2, 1)
	upgraded.checkRestarts()

	current.do(current.upload("u", backup))
	expect(current, 2, 1)
}

// Log entries of earlier releases can leave a node that a lookup by ID finds only on servers that
// have since loaded a snapshot. Recording the protocol version must repair that.
func TestUpgradeRepairsNodeIDs(t *testing.T) {
	const lower, upper = "aaaaaaaa-1111-2222-3333-444444444444", "AAAAAAAA-1111-2222-3333-444444444444"
	register := func(name, id string) *health.Register {
		return &health.Register{Node: catalog.Node{ID: id, Name: name, Address: "10.0.0.1"}}
	}
	for name, commands := range map[string][]any{
		"the second node is gone":       {register("κομβος", lower), &catalog.Deregister{Node: "κομβος"}},
		"the second node has no ID now": {register("κομβος", lower), register("κομβος", "")},
		"the IDs differ in case":        {register("κομβος", upper)},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLogged(t, today)
			l.do(register("ΚΟΜΒΟΣ", lower))
			for _, c := range commands {
				l.do(c)
			}
			l.do(&RecordProtocol{Version: recordVersion})
			nodes, _ := l.View().Catalog.Nodes(&catalog.Nodes{}, nil)
			for _, n := range nodes {
				if found := l.View().Catalog.NodeByID(n.ID); n.ID != "" && found != n {
					t.Errorf("the ID of %s finds %+v", n.Name, found)
				}
			}
			l.do(register("renamed", lower))
			l.checkRestarts()
		})
	}
}

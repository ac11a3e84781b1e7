package state

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Earlier releases wrote addresses with white space to the log. Applying such an entry must not
// trim the address, or servers of different releases would diverge.
func TestApplyDoesNotTrimAddresses(t *testing.T) {
	const address = "192.0.2.1 "
	node, service := catalog.Node{Name: "n", Address: address}, catalog.Service{Node: "n", ID: "web", Name: "web", Address: address}
	for _, cmd := range []any{
		&health.Register{Node: node, Service: &service},
		&health.Transaction{Ops: []health.TxnOp{
			{Node: &catalog.NodeOp{Verb: catalog.VerbSet, Node: node}},
			{Service: &catalog.ServiceOp{Verb: catalog.VerbSet, Service: service}},
		}},
	} {
		data, err := Encode(cmd, 1, mvcc.Origin{})
		if err != nil {
			t.Fatal(err)
		}
		m := NewMachine()
		m.Apply(&raft.Log{Index: 1, Term: 1, Type: raft.LogCommand, Data: data})
		got, _ := m.View().Catalog.NodeServices(&catalog.NodeServices{Node: "n"}, nil)
		if got.Node.Address != address || got.Services[0].Address != address {
			t.Errorf("%T: got %q and %q", cmd, got.Node.Address, got.Services[0].Address)
		}
	}
}

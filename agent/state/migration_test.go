package state

import (
	"bytes"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// These entries bypass admission, as they do if the leader checks them against an outdated view.
func TestMigrationIsEnforcedInApply(t *testing.T) {
	marked := catalog.Node{Name: "joined", Address: "agent", Meta: map[string]string{migration.Mirror: migration.FromConsul}}
	stale := marked
	stale.Address = "copy"
	m := NewMachine()
	for i, step := range []struct {
		cmd      any
		conflict bool
	}{
		{&migration.Import{}, true},
		{&kv.Set{Key: "early"}, false},
		{&migration.Step{Action: migration.Begin}, true},
		{&kv.Delete{Key: "early"}, false},
		{&migration.Step{Action: migration.Begin}, false},
		{&kv.Set{Key: "app/a"}, true},
		{&health.Register{Node: marked, Checks: []health.Check{{ID: health.SerfHealth}}}, false},
		{&migration.Import{Epoch: 1, ACL: acl.Import{Policies: []acl.Policy{{ID: "p", Name: "p"}}},
			Register: []health.Register{{Node: stale}}, Deregister: []catalog.Deregister{{Node: "joined"}}}, false},
		{&acl.DeletePolicy{ID: "p"}, true},
		{&migration.Step{Action: migration.Handover, Epoch: 1, Prefix: "app/"}, false},
		{&kv.Write{Op: kv.TxnOp{Verb: kv.VerbSet, Key: "app/a"}, TTL: time.Hour}, false}, // index 11
		{&migration.Import{Epoch: 1}, true},
		{&migration.Import{Epoch: 2, Keys: []migration.Key{{Key: "app/a"}}}, true},
		{&migration.Step{Action: migration.Undo, Epoch: 2, Prefix: "app/", Index: 10}, true},
		{&migration.Step{Action: migration.Undo, Epoch: 2, Prefix: "app/", Index: 11}, false},
		{&kv.Set{Key: "app/a"}, true},
	} {
		result := m.Apply(&raft.Log{Index: uint64(i + 1), Data: mustEncode(t, step.cmd)}).(Result)
		if result.Refused() != step.conflict || step.conflict && result.Err.Code != mvcc.Conflict {
			t.Fatalf("entry %d, %+v: got %v, want a conflict: %t", i+1, step.cmd, result.Err, step.conflict)
		}
	}
	var snapshot bytes.Buffer
	if err := WriteSnapshot(&snapshot, m.View()); err != nil {
		t.Fatal(err)
	}
	v, err := ReadSnapshot(&snapshot)
	if err != nil {
		t.Fatal(err)
	}
	if v.Admit(&kv.Set{Key: "a"}) == nil || v.Admit(&acl.DeletePolicy{ID: "p"}) == nil {
		t.Error("the guard did not survive a snapshot")
	}
	if n, _ := v.Catalog.Node(&catalog.NodeQuery{Name: "joined"}, nil); n == nil || n.Address != "agent" {
		t.Errorf("an import changed a member's node to %+v", n)
	}
	if v.KV.WithTTL().Len() != 0 {
		t.Error("a key that returned to Consul still has a TTL")
	}
}

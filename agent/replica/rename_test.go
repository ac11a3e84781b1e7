package replica

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestDrainFollowsARenamedNode(t *testing.T) {
	const id, otherID = "11111111-1111-1111-1111-111111111111", "22222222-2222-2222-2222-222222222222"
	register := func(name, id string, checks ...health.Check) *health.Register {
		return &health.Register{Node: catalog.Node{Name: name, ID: id, Address: "192.0.2.1"}, Checks: checks}
	}
	liveness := func(status health.Status) health.Check {
		return health.Check{ID: health.SerfHealth, Name: "alive", Status: status}
	}
	nodeOp := func(verb catalog.Verb) *health.Transaction {
		node := register("new", id).Node
		node.ModifyIndex = 1
		return &health.Transaction{Ops: []health.TxnOp{{}, {Node: &catalog.NodeOp{Verb: verb, Node: node}}}}
	}
	rename, orphan := register("new", id), health.Check{ID: "up", Name: "up", ServiceID: "missing"}
	skipping := register("new", id)
	skipping.SkipNodeUpdate = true
	leave := &catalog.Deregister{Node: "old"}
	drainNew := &health.SetDrain{Target: health.DrainTarget{Node: "new"}, Reason: "own", Force: true}
	for name, c := range map[string]struct {
		commands []any
		want     string
	}{
		"renamed":                  {[]any{rename}, "new disk"},
		"in a transaction":         {[]any{nodeOp(catalog.VerbSet)}, "new disk"},
		"in a failed transaction":  {[]any{nodeOp(catalog.VerbCAS)}, "old disk"},
		"only read":                {[]any{nodeOp(catalog.VerbGet)}, "old disk"},
		"registered again":         {[]any{register("OLD", id)}, "old disk"},
		"another node":             {[]any{register("new", otherID), register("third", "")}, "old disk"},
		"refused":                  {[]any{register("new", id, orphan)}, "old disk"},
		"name of a live node":      {[]any{register("new", otherID, liveness(health.Passing)), rename}, "old disk"},
		"name of a failed node":    {[]any{register("new", otherID, liveness(health.Critical)), rename}, "new disk"},
		"name of a node, skipped":  {[]any{register("new", otherID), skipping}, "old disk"},
		"new name, skipped":        {[]any{skipping}, "new disk"},
		"already drained":          {[]any{drainNew, rename}, "new own"},
		"already drained, refused": {[]any{drainNew, register("new", id, orphan)}, "new own, old disk"},
		"after a leave":            {[]any{leave, rename}, "new disk"},
		"former name is reused":    {[]any{leave, register("old", otherID), rename}, "old disk"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newLeader(t)
			s.Members = renamed(func(asked, name string) string {
				if asked == id && name == "new" {
					return "old"
				}
				return ""
			})
			drain := &health.SetDrain{Target: health.DrainTarget{Node: "old"}, Reason: "disk"}
			for _, cmd := range append([]any{register("old", id), drain}, c.commands...) {
				_, _ = s.Apply(t.Context(), mvcc.WriteOptions{}, cmd) // some commands are meant to be refused
			}
			v := s.Machine.View()
			drains, _ := v.Health.Drains(v.Catalog, nil)
			var got []string
			for _, d := range drains {
				got = append(got, d.Drain.Target.Node+" "+d.Drain.Reason)
			}
			if strings.Join(got, ", ") != c.want {
				t.Errorf("%s: got the drains %q, want %q", name, got, c.want)
			}
		})
	}
}

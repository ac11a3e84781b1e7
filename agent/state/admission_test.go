package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

const testUUID = "abcdef01-0000-4000-8000-00000000000a"

// submit validates, admits and applies a command as the leader does.
func submit(t *testing.T, m *Machine, cmd any) Result {
	t.Helper()
	if r := cmp.Or(Prepare(cmd), m.View().Admit(cmd)); r != nil {
		return *r
	}
	return m.Apply(entry(t, m.applied+1, cmd)).(Result)
}

func mustSubmit(t *testing.T, m *Machine, cmds ...any) {
	t.Helper()
	for _, cmd := range cmds {
		if r := submit(t, m, cmd); !r.OK {
			t.Fatalf("%T failed: %v, %+v", cmd, r.Err, r.Txn)
		}
	}
}

func TestSessionIDsIgnoreCase(t *testing.T) {
	m, upper := NewMachine(), strings.ToUpper(testUUID)
	mustSubmit(t, m, registration(0, 80), &session.Create{Session: session.Session{ID: testUUID, Node: "node-0"}},
		&kv.Write{Op: kv.TxnOp{Verb: kv.VerbLock, Key: "a", Session: upper}},
		&health.Transaction{Ops: []health.TxnOp{{KV: &kv.TxnOp{Verb: kv.VerbUnlock, Key: "a", Session: upper}}}})
	read, renew := &session.Query{ID: upper}, &session.Renew{ID: upper}
	if Prepare(read) != nil || Prepare(renew) != nil || renew.ID != testUUID {
		t.Errorf("renewal of %s", renew.ID)
	}
	if s, _ := m.View().Sessions.Session(read, nil); s == nil || s.Behavior != session.Release {
		t.Errorf("session %+v, want one with the default behavior", s)
	}
	if mustSubmit(t, m, &session.Destroy{ID: upper}); m.View().Sessions.Len() != 0 {
		t.Error("the session was not destroyed")
	}
}

func TestReleaseWithUnknownSession(t *testing.T) {
	m := NewMachine()
	before := m.View()
	r := submit(t, m, &kv.Write{Op: kv.TxnOp{Verb: kv.VerbUnlock, Key: "a", Session: testUUID}})
	if r.OK || r.Err != nil || m.View() != before {
		t.Errorf("result %+v, view at index %d", r, m.View().Index)
	}
}

func TestPreparedQueryNamedLikeAnID(t *testing.T) {
	q := func(id, name string) prepared.Query {
		return prepared.Query{ID: id, Name: name, Service: prepared.Service{Service: "web"}}
	}
	m := NewMachine()
	mustSubmit(t, m, &prepared.Create{Query: q(testUUID, "a")}, &prepared.Create{Query: q("2", "b")})
	create := &prepared.Create{Query: q("3", testUUID)}
	for _, cmd := range []any{create, &prepared.Update{Query: q("2", strings.ToUpper(testUUID))}} {
		if r := submit(t, m, cmd); r.Err == nil || !strings.Contains(r.Err.Text, "aliases an existing query ID") {
			t.Errorf("%T: %+v", cmd, r)
		}
	}
	if r := m.Apply(entry(t, 9, create)).(Result); !r.OK {
		t.Errorf("an entry that an earlier release logged is refused: %v", r.Err)
	}
}

func TestRepeatedReadsAreBounded(t *testing.T) {
	long := strings.Repeat("a", 128)
	large, many := NewMachine(), NewMachine()
	for i := range 24 { // more than maxRepeatedBytes
		mustSubmit(t, large, &kv.Set{Key: fmt.Sprint(long, i), Value: make([]byte, 500_000)})
	}
	for i := range 1000 {
		mustSubmit(t, many, &kv.Set{Key: fmt.Sprint(long, i)})
	}
	var nested []string
	for i := range long {
		nested = append(nested, long[:i])
	}
	for _, c := range []struct {
		prefixes     []string
		read, resume mvcc.Code
	}{
		{[]string{"a", "aa", "b", "c"}, 0, 0},
		{nested, mvcc.TooLarge, mvcc.Compacted},
	} {
		txn, watch := &health.Transaction{}, &health.Changes{}
		for _, prefix := range c.prefixes {
			txn.Ops = append(txn.Ops, health.TxnOp{KV: &kv.TxnOp{Verb: kv.VerbGetTree, Key: prefix}})
			watch.Of = append(watch.Of, health.Watched{Kind: health.WatchPrefix, Name: prefix})
		}
		check := func(m *Machine, q any, want mvcc.Code) {
			if _, err := m.View().Query(q, nil); mvcc.CodeOf(err) != want {
				t.Errorf("%T with %d prefixes: got %v, want code %d", q, len(c.prefixes), err, want)
			}
		}
		for _, m := range []*Machine{large, many} {
			check(m, txn, c.read)
			check(m, watch, c.read)
		}
		check(large, watch.From(1), c.resume)

		txn.Ops = slices.Insert(txn.Ops, 0, health.TxnOp{KV: &kv.TxnOp{Verb: kv.VerbSet, Key: long, Value: make([]byte, 300_000)}})
		m := NewMachine()
		if r := m.View().Admit(txn); (r != nil) != (c.read != 0) || m.View().KV.Len() != 0 {
			t.Errorf("reading its own write with %d prefixes: %+v", len(c.prefixes), r)
		}
		if r := m.Apply(entry(t, 1, txn)).(Result); !r.OK {
			t.Errorf("a logged transaction is refused: %v", r.Err)
		}
	}
}

func TestCopiedTagsAreBounded(t *testing.T) {
	m, withService := NewMachine(), registration(0, 80)
	withService.Service.Tags = []string{strings.Repeat("t", 100_000)}
	mustSubmit(t, m, withService)
	withService.Checks = slices.Repeat(withService.Checks, 100)
	checksOnly := *withService
	checksOnly.Service = nil
	op := health.TxnOp{Check: &health.CheckOp{Verb: catalog.VerbSet, Check: withService.Checks[0]}}
	for i, cmd := range []any{withService, &checksOnly, &health.Transaction{Ops: slices.Repeat([]health.TxnOp{op}, 100)}} {
		if r := submit(t, m, cmd); r.Err == nil || r.Err.Code != mvcc.TooLarge {
			t.Errorf("command %d: %+v", i, r)
		}
	}
}

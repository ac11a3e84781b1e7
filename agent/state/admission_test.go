package state

import (
	"cmp"
	"strings"
	"testing"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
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

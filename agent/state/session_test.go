package state

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

// create returns the command that creates a session on node n1, whose name equals its ID.
func create(id string, change func(*session.Session)) *session.Create {
	s := session.Session{ID: id, Name: id, Node: "N1", Behavior: session.Release, LockDelay: time.Second}
	if change != nil {
		change(&s)
	}
	return &session.Create{Session: s}
}

func lockBy(id, key string) *kv.Write {
	return &kv.Write{Op: kv.TxnOp{Verb: kv.VerbLock, Key: key, Session: id}}
}

// summary lists the remaining sessions, prepared queries and keys of v, and the state of the check
// with the ID "told".
func summary(v *View) string {
	var out []string
	sessions, _ := v.Sessions.List(&session.List{}, nil)
	for _, s := range sessions {
		out = append(out, s.ID)
	}
	queries, _ := v.Prepared.List(nil)
	for _, q := range queries {
		out = append(out, "q:"+q.Session)
	}
	keys, _ := v.KV.List(&kv.List{}, nil)
	for _, e := range keys {
		out = append(out, e.Key+"="+e.Session)
	}
	if c := v.Health.Check("n1", "told"); c != nil {
		out = append(out, fmt.Sprintf("%s: %s", c.Status, c.Output))
	}
	return strings.Join(out, " ")
}

// TestWhatEndsASession starts with two sessions that each lock a key. Session "a" depends on
// checks, and session "b" does not. Each case applies one command, and lists what must remain
// afterwards.
func TestWhatEndsASession(t *testing.T) {
	alive := health.Check{ID: "serfHealth", Status: health.Passing}
	up := health.Check{ID: "up", ServiceID: "web", Status: health.Passing}
	other := health.Check{ID: "other", Status: health.Passing}
	told := health.Check{ID: "told", Type: "session", Status: health.Critical, Definition: health.Definition{SessionName: "a"}}
	web := &catalog.Service{ID: "web", Name: "web"}
	as := func(c health.Check, s health.Status) health.Check { c.Status = s; return c }
	renamed := node("n9", "10.0.0.1")
	renamed.Node.ID = "11111111-2222-4333-8444-555555555501"
	const both = "a b q:a k/a=a k/b=b passing: Session 'a' in force"
	const onlyB = "b k/a= k/b=b critical: Session 'a' is invalid"
	for _, c := range []struct {
		what string
		cmd  any
		want string
	}{
		{"nothing", &kv.Delete{Key: "none"}, both},
		{"it is destroyed", &session.Destroy{ID: "a"}, onlyB},
		{"it expires", &session.Expire{IDs: []string{"a", "none"}}, onlyB},
		{"the other expires", &session.Expire{IDs: []string{"b"}}, "a q:a k/a=a passing: Session 'a' in force"},
		{"the node's check warns", on(node("n1", ""), nil, as(alive, health.Warning)), both},
		{"the node's check is critical", on(node("n1", ""), nil, as(alive, health.Critical)), onlyB},
		{"the instance's check is critical", on(node("n1", ""), nil, as(up, health.Critical)), onlyB},
		{"another check is critical", on(node("n1", ""), nil, as(other, health.Critical)), both},
		{"the node's check goes", &catalog.Deregister{Node: "n1", CheckID: "serfHealth"}, onlyB},
		{"the instance goes", &catalog.Deregister{Node: "n1", ServiceID: "web"}, onlyB},
		{"the node goes", &catalog.Deregister{Node: "n1"}, "k/a="},
		{"the node is renamed", renamed, "k/a="},
		{"a transaction deletes the check", &health.Transaction{Ops: []health.TxnOp{{Check: &health.CheckOp{Verb: catalog.VerbDelete, Check: health.Check{Node: "n1", ID: "up"}}}}}, onlyB},
		{"a transaction that fails deletes it", &health.Transaction{Ops: []health.TxnOp{
			{Check: &health.CheckOp{Verb: catalog.VerbDelete, Check: health.Check{Node: "n1", ID: "up"}}}, {KV: &kv.TxnOp{Verb: kv.VerbGet, Key: "none"}}}}, both},
	} {
		m := NewMachine()
		index := uint64(0)
		apply := func(cmd any) {
			t.Helper()
			index++
			if refusal := Prepare(cmd); refusal != nil {
				t.Fatalf("%s: %T: %v", c.what, cmd, refusal.Err)
			}
			if r := m.Apply(entry(t, index, cmd)).(Result); r.Err != nil {
				t.Fatalf("%s: %T: %v", c.what, cmd, r.Err)
			}
		}
		first := node("n1", "10.0.0.1")
		first.Node.ID = renamed.Node.ID
		apply(first)
		apply(on(node("n1", ""), web, alive, up, other, told))
		apply(create("a", func(s *session.Session) {
			s.NodeChecks, s.ServiceChecks = []string{"serfHealth"}, []session.Check{{ID: "up"}}
		}))
		apply(create("b", func(s *session.Session) { s.Behavior = session.Delete }))
		apply(lockBy("a", "k/a"))
		apply(lockBy("b", "k/b"))
		apply(&prepared.Create{Query: prepared.Query{ID: "q", Session: "a", Service: prepared.Service{Service: "web"}}})

		// Also load the state from a snapshot. A server that starts from it must behave like the
		// others.
		var b bytes.Buffer
		if err := WriteSnapshot(&b, m.View()); err != nil {
			t.Fatal(err)
		}
		view, err := ReadSnapshot(&b)
		if err != nil {
			t.Fatal(err)
		}
		restored := NewMachine()
		restored.replace(view)

		apply(c.cmd)
		if got := summary(m.View()); got != c.want {
			t.Errorf("%s: left are %s, want %s", c.what, got, c.want)
		}
		restored.Apply(entry(t, index, c.cmd))
		if m.View().Hash() != m.View().Recount() || restored.View().Hash() != m.View().Hash() {
			t.Errorf("%s: the hash is %s, recounted %s, from a snapshot %s", c.what, m.View().Hash(), m.View().Recount(), restored.View().Hash())
		}
	}
}

// TestSessionsThatEndEachOther uses sessions that depend on checks that monitor other sessions, so
// that ending one session ends the next.
func TestSessionsThatEndEachOther(t *testing.T) {
	m := NewMachine()
	index := uint64(0)
	apply := func(cmd any) {
		index++
		m.Apply(entry(t, index, cmd))
	}
	apply(node("n1", "10.0.0.1"))
	for _, id := range []string{"a", "b", "c"} {
		tells := health.Check{ID: "of-" + id, Type: "session", Status: health.Passing, Definition: health.Definition{SessionName: id}}
		apply(on(node("n1", ""), nil, tells))
	}
	for _, link := range []string{"a of-c", "b of-a", "c of-b"} { // each session depends on another, in a cycle
		id, check, _ := strings.Cut(link, " ")
		apply(create(id, func(s *session.Session) { s.NodeChecks = []string{check} }))
		apply(lockBy(id, id))
	}
	if got := summary(m.View()); got != "a b c a=a b=b c=c" {
		t.Fatalf("at first there are %s", got)
	}
	apply(&session.Destroy{ID: "b"})
	if got := summary(m.View()); got != "a= b= c=" {
		t.Errorf("left are %s", got)
	}
}

// TestALockSurvivesWithItsDelay simulates a new leader whose clock is behind. A lock delay must
// then follow the state's time, which never decreases.
func TestALockSurvivesWithItsDelay(t *testing.T) {
	m := NewMachine()
	at := int64(1_700_000_000_000)
	index := uint64(0)
	apply := func(after time.Duration, cmd any) Result {
		t.Helper()
		index++
		b, err := Encode(cmd, at+after.Milliseconds(), testOrigin)
		if err != nil {
			t.Fatal(err)
		}
		l := entry(t, index, cmd)
		l.Data = b
		return m.Apply(l).(Result)
	}
	apply(0, node("n1", "10.0.0.1"))
	apply(0, create("a", func(s *session.Session) { s.LockDelay = 2 * time.Minute }))
	apply(0, create("b", nil))
	if r := apply(0, lockBy("a", "k")); !r.OK || r.Fence != 4 {
		t.Fatalf("locked: %+v", r)
	}
	apply(0, &session.Destroy{ID: "a"})
	for _, c := range []struct {
		after time.Duration
		want  bool
	}{{0, false}, {-time.Hour, false}, {session.MaxLockDelay - time.Millisecond, false}, {session.MaxLockDelay, true}} {
		if r := apply(c.after, lockBy("b", "k")); r.OK != c.want || r.Err != nil || c.want != (r.Fence == index) {
			t.Errorf("after %v: %+v, want %v", c.after, r, c.want)
		}
	}
}

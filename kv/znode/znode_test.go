package znode

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/muster-sd/muster/internal/mvcc"
)

// tree is a test fixture that applies commands to a table on behalf of one session. It uses its
// Raft index as the current time.
type tree struct {
	*Table
	index   uint64
	session SessionRef
	quota   int64
	events  []Event
}

func newTree() *tree {
	t := &tree{Table: NewTable(), quota: 1 << 20}
	t.session = t.connect(0)
	return t
}

func (t *tree) apply(command func(*Txn)) {
	t.index++
	x := t.Txn(nil, t.index, int64(t.index))
	command(x)
	t.Table, t.events = x.Commit(), append(t.events, x.Events()...)
	x.Notify()
}

func (t *tree) connect(id int64) SessionRef {
	var ref *SessionRef
	t.apply(func(x *Txn) { ref, _ = x.Connect(&Connect{ID: id, PasswordHash: []byte("hash")}) })
	return *ref
}

func (t *tree) write(requests ...Request) (outcomes []Outcome) {
	t.apply(func(x *Txn) {
		outcomes = x.Write(&Write{Quota: t.quota, Batches: []Batch{{Session: t.session, Requests: requests}}}).Outcomes
	})
	return outcomes
}

func (t *tree) do(ops ...Op) Code { return t.write(ops)[0].Code }

func create(path string) Op { return Op{Verb: Create, Path: path} }
func remove(path string) Op { return Op{Verb: Delete, Path: path, Version: -1} }
func set(path, data string) Op {
	return Op{Verb: SetData, Path: path, Data: []byte(data), Version: -1}
}

func rows(t *Table) []any {
	return slices.Collect(func(yield func(any) bool) { t.Rows(yield) })
}

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %+v, want %+v", what, got, want)
	}
}

func TestFailedRequestsChangeNothing(t *testing.T) {
	z := newTree()
	z.do(create("/a"), Op{Verb: Create, Path: "/a/e", Ephemeral: true})
	before, events := rows(z.Table), len(z.events)
	for code, ops := range map[Code][]Op{
		NodeExists:              {create("/"), create("/a"), create("/zookeeper")},
		NoNode:                  {create("/x/y"), remove("/x"), set("/x", ""), remove("//a")},
		BadArguments:            {create("a"), create("/a/"), create("//a"), create("/.."), create("/\x00a"), create("/\xff"), remove("/"), remove(ConfigPath)},
		NoChildrenForEphemerals: {create("/a/e/x")},
		NotEmpty:                {remove("/a")},
		BadVersion:              {{Verb: Check, Path: "/a", Version: 1}, {Verb: SetACL, Path: "/a", Version: 1}, {Verb: Delete, Path: "/a", Version: 1}},
		NoAuth:                  {set(ConfigPath, ""), create(ConfigPath + "/x")},
		QuotaExceeded:           {{Verb: Create, Path: "/x", Data: make([]byte, z.quota)}},
	} {
		for _, op := range ops {
			equal(t, op.Path, z.write(Request{create("/zookeeper/first"), op})[0], Outcome{Code: code, Failed: 1})
			equal(t, "rows", rows(z.Table), before)
			equal(t, "events", len(z.events), events)
		}
	}
}

func TestStat(t *testing.T) {
	z := newTree()
	child := Op{Verb: Create, Path: "/a/", Sequential: true}
	for _, op := range []Op{create("/a"), child, remove("/a/0000000000"), child, set("/a", "abc"), {Verb: SetACL, Path: "/a"}, {Verb: Check, Path: "/a/0000000001"}} {
		equal(t, op.Path, z.do(op), OK)
	}
	equal(t, "stat", z.Node("/a").Stat(), Stat{
		Czxid: 2, Ctime: 2, Pzxid: 5, Mzxid: 6, Mtime: 6, Version: 1, Cversion: 3, Aversion: 1, DataLength: 3, NumChildren: 1,
	})
}

func TestExceededQuotaRefusesOnlyGrowth(t *testing.T) {
	z := newTree()
	z.do(create("/a"), set("/a", "abc"))
	z.quota = 1
	z.session = z.connect(0)
	equal(t, "codes", []Code{z.do(set("/a", "abcd")), z.do(create("/b")), z.do(set("/a", "xyz")), z.do(remove("/a"))},
		[]Code{QuotaExceeded, QuotaExceeded, OK, OK})
}

func TestResumingEndsTheEpoch(t *testing.T) {
	z := newTree()
	z.do(Op{Verb: Create, Path: "/a", Ephemeral: true}, Op{Verb: Create, Path: "/b", Ephemeral: true})
	resumed := z.connect(z.session.ID)
	z.apply(func(x *Txn) { x.Expire(&Expire{Sessions: []SessionRef{z.session}}) })
	z.apply(func(x *Txn) { x.Close(&Close{Session: resumed, PasswordHash: []byte("wrong")}) })
	equal(t, "delayed write", z.do(remove("/a")), SessionMoved)
	z.apply(func(x *Txn) { x.Expire(&Expire{Sessions: []SessionRef{resumed}}) })
	equal(t, "write after expiry", z.do(create("/c")), SessionExpired)
	equal(t, "root", z.Node("/").Stat(), Stat{Cversion: 3, NumChildren: 1, Pzxid: resumed.Epoch + 1})
}

func TestSessionLimit(t *testing.T) {
	z := newTree()
	z.apply(func(x *Txn) {
		x.sessionCount = maxSessions
		_, err := x.Connect(&Connect{})
		equal(t, "new session", mvcc.CodeOf(err), mvcc.TooLarge)
		_, err = x.Connect(&Connect{ID: z.session.ID, PasswordHash: []byte("hash")})
		equal(t, "resumed session", err, nil)
	})
}

func TestReapSkipsChangedNodes(t *testing.T) {
	z := newTree()
	for _, path := range []string{"/empty", "/refilled"} {
		z.do(Op{Verb: Create, Path: path, Container: true}, create(path+"/x"), remove(path+"/x"))
	}
	for _, path := range []string{"/expired", "/updated", "/parent"} {
		z.do(Op{Verb: Create, Path: path, TTL: 10})
	}
	z.do(create("/parent/x"), Op{Verb: Create, Path: "/unused", Container: true}, Op{Verb: Create, Path: "/later", TTL: 100})
	for reap := range z.Reaps(100) {
		z.do(create("/refilled/x"), set("/updated", ""))
		z.apply(func(x *Txn) { x.Reap(reap) })
	}
	var left []string
	for n := range z.ChildrenOf(z.Node("/")) {
		left = append(left, n.Name())
	}
	equal(t, "nodes", left, []string{"later", "parent", "refilled", "unused", "updated", "zookeeper"})
}

func TestContinueAt(t *testing.T) {
	z := newTree()
	z.do(create("/a"), Op{Verb: Create, Path: "/a/e", Ephemeral: true})
	z.apply(func(x *Txn) { x.ContinueAt(1000) })
	status, _ := z.Status(nil)
	equal(t, "status", *status, Status{Zxid: 1001, Nodes: 5, Bytes: z.Node("/").size() + z.Node("/a").size()})
}

func TestBatchingAndReloadingChangeNoResult(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	paths := []string{"/", "/a", "/a/b", "/a/b/c", "/ab", "/zookeeper/x"}
	batched, single := newTree(), newTree()
	for range 300 {
		var requests []Request
		var want []Outcome
		for range 8 {
			r := make(Request, 1+random.IntN(3))
			for i := range r {
				kind := random.IntN(6)
				r[i] = Op{
					Verb: Create + Verb(random.IntN(3)), Path: paths[random.IntN(len(paths))], Data: make([]byte, kind),
					Version: -1, Ephemeral: kind == 0, Container: kind == 1, WantStat: true,
				}
			}
			single.index = batched.index
			requests, want = append(requests, r), append(want, single.write(r)...)
		}
		equal(t, "outcomes", batched.write(requests...), want)
		x := NewTable().Txn(nil, 0, 0)
		single.Rows(func(row any) bool { return x.Load(nil, row) })
		single.Table = x.Commit()
		derived := func(z *tree) []any {
			return []any{z.Bytes(), slices.Collect(z.Ephemerals(1, "")), slices.Collect(z.Reaps(1))}
		}
		equal(t, "rows", rows(batched.Table), rows(single.Table))
		equal(t, "derived data", derived(batched), derived(single))
	}
	equal(t, "events", batched.events, single.events)
}

func TestACLs(t *testing.T) {
	c := Caller{Identities: []Identity{{"ip", "10.1.2.3"}, {"digest", "ann:hash"}, {"x509", "CN=app"}}}
	for want, ids := range map[string][]Identity{
		"allowed": {anyone, {"auth", ""}, {"ip", "10.1.2.3"}, {"ip", "10.9.9.9/8"}, {"digest", "ann:hash"}, {"x509", "CN=app"}},
		"denied":  {{"ip", "10.1.2.4"}, {"ip", "::/0"}, {"digest", "ann:other"}, {"x509", "CN=other"}},
		"invalid": {{"world", "all"}, {"ip", "host"}, {"ip", "10.0.0.0/33"}, {"digest", "ann"}, {"sasl", ""}},
	} {
		for _, id := range ids {
			acl, ok := c.Resolve([]Grant{{PermRead, id}})
			equal(t, fmt.Sprint(id), []bool{ok, ok && c.May(acl, PermRead), ok && c.May(acl, PermWrite)}, []bool{want != "invalid", want == "allowed", false})
		}
	}
	acl := ACL{{PermAdmin, c.Identities[1]}}
	equal(t, "digests", []string{c.Visible(acl)[0].ID, Caller{}.Visible(acl)[0].ID}, []string{"ann:hash", "ann:x"})
}

func TestQueries(t *testing.T) {
	z := newTree()
	z.do(create("/a"), create("/a/x"), create("/a/x/deep"), create("/a/xy"), Op{Verb: Create, Path: "/a/z", Ephemeral: true, ACL: ACL{{PermWrite, anyone}}})
	page, _, _ := z.Children(&Children{Parent: Get{Path: "/a"}, Limit: 1}, nil)
	equal(t, "next", page.Next, "x")
	page, _, _ = z.Children(&Children{Parent: Get{Path: "/a"}, After: "x", Limit: 2}, nil)
	equal(t, "last page", []string{page.Children[0].Path, page.Children[1].Kind, page.Next}, []string{"/a/xy", "ephemeral", ""})

	claimed := &Get{Path: "/a/z", Management: true}
	equal(t, "check", claimed.Validate(), nil)
	_, _, err := z.Get(claimed, nil)
	equal(t, "unreadable node", mvcc.CodeOf(err), mvcc.Denied)

	z.connect(0)
	var w mvcc.Watch
	sessions, _ := z.Sessions(&Sessions{Limit: 1}, &w)
	equal(t, "sessions", *sessions, SessionPage{Next: 1, Sessions: []SessionInfo{{Session{ID: 1, Epoch: 1, Created: 1}, 1}}})
	z.do(remove("/a/z"))
	w.Wait(t.Context(), nil)
	deleted := z.index
	z.do(create("/unrelated"))
	_, sessionIndex := z.Sessions(&Sessions{}, nil)
	_, nodeIndex, _ := z.Get(claimed, nil)
	equal(t, "indexes", []uint64{sessionIndex, nodeIndex}, []uint64{deleted, deleted})
}

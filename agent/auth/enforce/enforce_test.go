package enforce

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/limit/cache/cachetest"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/wallclock/clocktest"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

// server is a state machine together with the Rights that authorize requests against it.
type server struct {
	*state.Machine
	*Enforcer
	t     testing.TB
	index uint64
	now   time.Time
}

// newServer returns a server with some keys, the management token "root", and the nodes "open" and
// "closed". Each node has an instance of the services "web" and "db".
func newServer(t testing.TB) *server {
	s := &server{Machine: state.NewMachine(), t: t, now: time.Unix(1_700_000_000, 0)}
	s.Enforcer = New(Config{Datacenter: "dc1", Caches: cachetest.Pool(), Clock: clocktest.Of(func() time.Time { return s.now })})
	management := acl.ManagementToken(id(0), "root", "", 0)
	s.apply(acl.NewInstall(0, &management))
	for i, node := range []string{"open", "closed"} {
		for _, service := range []string{"web", "db"} {
			s.apply(&health.Register{
				Node:    catalog.Node{Name: node, ID: id(100 + i), Address: fmt.Sprintf("10.0.0.%d", i+1)},
				Service: &catalog.Service{ID: service + "-1", Name: service, Tags: []string{}},
				Checks:  []health.Check{{ID: "of-" + service, ServiceID: service + "-1", Status: health.Passing}, {ID: "of-node", Status: health.Passing}},
			})
		}
	}
	for _, node := range []string{"open", "closed"} {
		s.apply(&session.Create{Session: session.Session{ID: "s-" + node, Node: node, Behavior: session.Release}})
	}
	for i, q := range []prepared.Query{{Name: "of-web"}, {Name: "of-db"}, {Session: "s-open"}, {Name: "lent", Token: "root"}, {Name: "spent", Token: "gone"}} {
		q.ID, q.Service.Service = id(200+i), "web"
		s.apply(&prepared.Create{Query: q})
	}
	for _, key := range []string{"app/a", "app/secret", "other/b"} {
		s.apply(&kv.Set{Key: key, Value: []byte("v")})
	}
	return s
}

func id(n int) string { return fmt.Sprintf("11111111-2222-4333-8444-%012d", n) }

func (s *server) apply(cmd any) {
	s.t.Helper()
	if refusal := state.Prepare(cmd); refusal != nil {
		s.t.Fatalf("%T: %+v", cmd, refusal)
	}
	entry, err := state.Encode(cmd, 1, mvcc.Origin{})
	if err != nil {
		s.t.Fatal(err)
	}
	s.index++
	if r := s.Apply(&raft.Log{Index: s.index, Data: entry}).(state.Result); r.Refused() {
		s.t.Fatalf("%T: %+v", cmd, r.Err)
	}
}

// token creates a token with the given ACL rules. Its secret is name.
func (s *server) token(name, rules string) {
	s.t.Helper()
	n := int(s.index) + 1000
	s.apply(&acl.SetPolicy{Policy: acl.Policy{ID: id(n), Name: name, Rules: rules}, Create: true})
	s.apply(&acl.SetToken{Token: acl.Token{Accessor: id(n), Secret: acl.Secret(name), Grants: acl.Grants{Policies: []acl.Link{{ID: id(n)}}}}, Create: true})
}

// read returns the result of q as the token may see it, in JSON, or the error message.
func (s *server) read(token string, q any) string {
	s.t.Helper()
	v := s.View()
	answer, err := v.Query(q, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	before, _ := json.Marshal(answer.Value)
	cut, err := s.Read(v, token, q)
	if err != nil {
		return err.Error()
	}
	value := answer.Value
	if cut != nil {
		var removed bool
		if value, removed = cut(value); removed && reflect.DeepEqual(value, answer.Value) {
			s.t.Errorf("nothing was removed from the answer to a %T, and something is said to be", q)
		}
	}
	if after, _ := json.Marshal(answer.Value); string(after) != string(before) {
		s.t.Errorf("the shared answer to a %T was modified", q)
	}
	shown, err := json.Marshal(value)
	if err != nil {
		s.t.Fatal(err)
	}
	return string(shown)
}

// TestRead runs queries with a token that may read the node "open", the service "web" and some
// keys. No result may contain anything else.
func TestRead(t *testing.T) {
	s := newServer(t)
	s.token("some", `node "open" { policy = "read" } session "open" { policy = "read" } service "web" { policy = "read" } query "of-web" { policy = "read" } query "lent" { policy = "read" } key_prefix "app/" { policy = "read" } key "app/secret" { policy = "deny" }`)
	s.token("reader", `acl = "read"`)
	for _, c := range []struct {
		q           any
		sees, hides string // words in the answer, and words that must not be there
	}{
		{&kv.Get{Key: "app/a"}, `"Value":"dg=="`, ""},
		{&kv.Get{Key: "app/secret"}, `lacks permission 'key:read' on "app/secret"`, "Value"},
		{&kv.Get{Key: "missing"}, `lacks permission 'key:read' on "missing"`, ""},
		{&kv.List{}, "app/a", "secret other"},
		{&kv.Keys{}, "app/a", "secret other"},
		{&kv.Keys{Separator: "/"}, "app/", "other"},
		{&catalog.NodeQuery{Name: "open"}, "10.0.0.1", ""},
		{&catalog.NodeQuery{Name: "closed"}, "null", "closed"},
		{&catalog.Nodes{}, "open", "closed"},
		{&catalog.NodeServices{Node: "open"}, "web-1", "db"},
		{&catalog.NodeServices{Node: "closed"}, "null", "closed"},
		{&catalog.Instances{}, "open web-1", "closed db"},
		{&catalog.Services{}, "web", "db"},
		{&catalog.AddressQuery{Address: "10.0.0.1"}, "open", ""},
		{&catalog.AddressQuery{Address: "10.0.0.2"}, "null", "closed"},
		{&health.ServiceQuery{Service: "web"}, "open of-web", "closed"},
		{&health.ServiceQuery{Service: "db"}, "[]", "db"},
		{&health.NodeChecks{Node: "open"}, "of-web of-node", "of-db"},
		{&health.ServiceChecks{Service: "db"}, "[]", "db"},
		{&health.StateChecks{State: health.AnyState}, "open of-web", "closed of-db"},
		{&health.SummaryQuery{}, `"open" "web" "Passing":1`, `closed "db" "Passing":2`},
		{&overview.Query{All: true}, `"web" "Restricted":true "Instances":1`, "closed db"},
		{&session.Query{ID: "s-open"}, "s-open", ""},
		{&session.Query{ID: "s-closed"}, "null", "closed"},
		{&session.List{}, "s-open", "closed"},
		{&session.List{Node: "closed"}, "[]", "closed"},
		{&prepared.Lookup{ID: id(200)}, "of-web", ""},
		{&prepared.Lookup{ID: id(201)}, `lacks permission 'query:read'`, "of-db " + id(201)},
		{&prepared.Lookup{ID: id(202)}, id(202), ""},
		{&prepared.Lookup{ID: id(203)}, `lent "Token":"\u003chidden\u003e"`, "root"},
		{&prepared.Explain{Name: "of-web"}, "of-web", ""},
		{&prepared.Explain{Name: "of-db"}, `lacks permission 'query:read' on "of-db"`, id(201)},
		{&prepared.Explain{Name: "lent"}, `"Token":"\u003chidden\u003e"`, "root"},
		{&prepared.List{}, `of-web lent "Token":"\u003chidden\u003e"`, "of-db spent root " + id(202)},
		{&prepared.Execute{Name: "of-web"}, "open web-1", "closed"},
		{&prepared.ExecuteRemote{Service: prepared.Service{Service: "web"}}, "open web-1", "closed"},
		{&prepared.Execute{Name: "of-db"}, "open web-1", "closed"},
		{&state.Why{Service: "web"}, "open", "closed"},
		{&state.Usage{}, "lacks permission 'operator:read'", ""},
		{&state.Autopilot{}, "lacks permission 'operator:read'", ""},
		{&acl.Tokens{}, "lacks permission 'acl:read'", ""},
		{&acl.Policies{}, "lacks permission 'acl:read'", ""},
		{&acl.TokenQuery{Secret: "root"}, "lacks permission 'acl:read'", ""},
		{&acl.TokenQuery{Secret: "some"}, `"Name":"some"`, ""},
	} {
		got := s.read("some", c.q)
		for word := range strings.FieldsSeq(strings.ReplaceAll(c.sees, "lacks permission", "")) {
			if !strings.Contains(got, word) {
				t.Errorf("%T%+v: %s, want %q in it", c.q, c.q, got, word)
			}
		}
		for word := range strings.FieldsSeq(c.hides) {
			if strings.Contains(got, word) {
				t.Errorf("%T%+v: %s, want no %q in it", c.q, c.q, got, word)
			}
		}
		if cut, err := s.Read(s.View(), "root", c.q); cut != nil || err != nil {
			t.Errorf("management does not share the answer to a %T: %v", c.q, err)
		}
	}
	// The token stored in a prepared query filters the result instead of the caller's token. The
	// result shows no more than the stored token may read, even to a management token.
	if got := s.read("some", &prepared.Execute{Name: "lent"}); !strings.Contains(got, "closed") {
		t.Errorf("the token of the query shows %s", got)
	}
	if got := s.read("root", &prepared.Execute{Name: "spent"}); got != "ACL not found" {
		t.Errorf("with a token that is gone the query shows %s", got)
	}
	tokens, err := s.Read(s.View(), "reader", &acl.Tokens{})
	if err != nil {
		t.Fatal(err)
	}
	answer, _ := s.View().Query(&acl.Tokens{}, nil)
	shown, removed := tokens(answer.Value)
	if removed {
		t.Error("a hidden secret is said to be a removed token")
	}
	for _, token := range shown.([]*acl.Token) {
		if token.Secret != acl.HiddenSecret {
			t.Errorf("a reader of tokens sees the secret of %s", token.Accessor)
		}
	}
}

func TestListsOfKeysMayNeedAPermission(t *testing.T) {
	s := newServer(t)
	s.ListKeys = true
	s.token("reader", `key_prefix "" { policy = "read" }`)
	s.token("lister", `key_prefix "app/" { policy = "list" }`)
	for _, c := range []struct {
		token string
		q     any
		want  string
	}{
		{"reader", &kv.Keys{Prefix: "app/"}, `lacks permission 'key:list' on "app/"`},
		{"reader", &kv.List{}, "lacks permission 'key:list'"},
		{"lister", &kv.Keys{Prefix: "app/"}, `["app/a","app/secret"]`},
		{"lister", &kv.Keys{}, "lacks permission 'key:list'"},
	} {
		if got := s.read(c.token, c.q); !strings.Contains(got, c.want) {
			t.Errorf("%s asks %+v: %s, want %s", c.token, c.q, got, c.want)
		}
	}
}

// TestWrite authorizes commands for a token that may write the service "web", the node "mine" and
// some keys.
func TestWrite(t *testing.T) {
	s := newServer(t)
	s.token("some", `node "mine" { policy = "write" } service "web" { policy = "write" } key_prefix "app/" { policy = "write" } key "app/secret" { policy = "deny" } key_prefix "own/" { policy = "write" } query "of-web" { policy = "write" } query_prefix "my-" { policy = "write" }`)
	s.token("manager", `acl = "write"`)
	self := s.View().ACL
	manager, err := self.Authorizer("manager", 0, acl.Scope{})
	if err != nil {
		t.Fatal(err)
	}
	register := func(node catalog.Node, service *catalog.Service, checks ...health.Check) any {
		return &health.Register{Node: node, Service: service, Checks: checks}
	}
	open, mine := catalog.Node{Name: "open", ID: id(100), Address: "10.0.0.1"}, catalog.Node{Name: "mine", Address: "10.0.0.9"}
	moved := open
	moved.Address = "10.0.0.7"
	for _, c := range []struct {
		name, token string
		cmd         any
		want        string // the permission that is missing, empty if none is
	}{
		{"a key", "some", &kv.Set{Key: "app/a"}, ""},
		{"a closed key", "some", &kv.CAS{Key: "app/secret"}, `key:write' on "app/secret"`},
		{"deletion of a closed key", "some", &kv.Delete{Key: "other/b"}, `key:write' on "other/b"`},
		{"a tree", "some", &kv.DeleteTree{Prefix: "own/"}, ""},
		{"a tree with a closed key", "some", &kv.DeleteTree{Prefix: "app/"}, `key:write' on "app/"`},
		{"a new node", "some", register(mine, nil), ""},
		{"another node", "some", register(catalog.Node{Name: "new", Address: "10.0.0.9"}, nil), `node:write' on "new"`},
		{"a node that takes over another", "some", register(catalog.Node{Name: "mine", ID: id(100), Address: "10.0.0.9"}, nil), `node:write' for the requested ID (the name is hidden from this token)`},
		{"a service on a node that stays", "some", register(open, &catalog.Service{ID: "web-2", Name: "web"}), ""},
		{"a service on a node that moves", "some", register(moved, &catalog.Service{ID: "web-2", Name: "web"}), `node:write' on "open"`},
		{"another service", "some", register(open, &catalog.Service{ID: "db-2", Name: "db"}), `service:write' on "db"`},
		{"a service in the place of another", "some", register(open, &catalog.Service{ID: "db-1", Name: "web"}), `service:write' for the requested ID (the name is hidden from this token)`},
		{"a service in capitals", "some", register(open, &catalog.Service{ID: "x", Name: "DB"}), `service:write' on "DB"`},
		{"a check of the service", "some", register(open, nil, health.Check{ID: "new", ServiceID: "web-1"}), ""},
		{"a check of another service", "some", register(open, nil, health.Check{ID: "new", ServiceID: "db-1", ServiceName: "web"}), `service:write' for the requested ID (the name is hidden from this token)`},
		{"a check in the place of another", "some", register(open, nil, health.Check{ID: "of-db", ServiceID: "web-1"}), `service:write' for the requested ID (the name is hidden from this token)`},
		{"a check of the node", "some", register(open, nil, health.Check{ID: "new"}), `node:write' on "open"`},
		{"deregistration of the service", "some", &catalog.Deregister{Node: "open", ServiceID: "web-1"}, ""},
		{"deregistration of another", "some", &catalog.Deregister{Node: "open", ServiceID: "db-1"}, `service:write' for the requested ID (the name is hidden from this token)`},
		{"deregistration of a missing one", "some", &catalog.Deregister{Node: "open", ServiceID: "x"}, "Unknown service ID 'x'"},
		{"deregistration of its check", "some", &catalog.Deregister{Node: "open", CheckID: "of-web"}, ""},
		{"deregistration of a check of the node", "some", &catalog.Deregister{Node: "open", CheckID: "of-node"}, `node:write' on "open"`},
		{"deregistration of a missing check", "some", &catalog.Deregister{Node: "open", CheckID: "x"}, "Unknown check ID 'x'"},
		{"deregistration of a node", "some", &catalog.Deregister{Node: "open"}, `node:write' on "open"`},
		{"deregistration on its own node", "some", &catalog.Deregister{Node: "mine", ServiceID: "x"}, ""},
		{"the end of a closed session", "some", &session.Destroy{ID: "s-closed"}, `session:write' for the requested ID (the name is hidden from this token)`},
		{"a closed service that is registered again", "some", register(open, &catalog.Service{ID: "db-1", Name: "db"}), `service:write' on "db"`},
		{"a query", "some", &prepared.Create{Query: prepared.Query{Name: "my-web"}}, ""},
		{"a query with another name", "some", &prepared.Create{Query: prepared.Query{Name: "web"}}, `query:write' on "web"`},
		{"a query without a name", "some", &prepared.Create{Query: prepared.Query{Session: "s-open", Service: prepared.Service{Service: "web"}}}, ""},
		{"a template for all names", "some", &prepared.Create{Query: prepared.Query{Template: prepared.Template{Type: prepared.NamePrefixMatch}}}, `query:write'`},
		{"a new name for a query", "some", &prepared.Update{Query: prepared.Query{ID: id(200), Name: "my-web"}}, ""},
		{"a closed name for a query", "some", &prepared.Update{Query: prepared.Query{ID: id(200), Name: "web"}}, `query:write' on "web"`},
		{"a query that is closed", "some", &prepared.Update{Query: prepared.Query{ID: id(201), Name: "my-web"}}, `query:write' for the requested ID (the name is hidden from this token)`},
		{"deletion of a query", "some", &prepared.Delete{ID: id(200)}, ""},
		{"deletion of a closed query", "some", &prepared.Delete{ID: id(201)}, `query:write' for the requested ID (the name is hidden from this token)`},
		{"autopilot", "some", &state.SetAutopilot{}, "operator:write'"},
		{"a token", "some", &acl.SetToken{}, "acl:write'"},
		{"a token by a manager", "manager", &acl.SetToken{}, ""},
		{"the manager's own token", "manager", &acl.DeleteToken{Accessor: manager.Accessor}, "Deletion of the request's authorization token is not permitted"},
		{"what only the leader does", "root", &kv.Reap{}, "this command is reserved for the leader"},
		{"without a token", "", &kv.Set{Key: "app/a"}, "anonymous token lacks permission 'key:write'"},
		{"with an unknown token", "guess", &kv.Set{Key: "app/a"}, "ACL not found"},
	} {
		r := s.Write(s.View(), c.token, c.cmd)
		if c.want == "" {
			if r != nil {
				t.Errorf("%s: %v", c.name, r.Err)
			}
		} else if r == nil || r.Err == nil || !strings.Contains(r.Err.Text, c.want) {
			t.Errorf("%s: %+v, want an error with %s", c.name, r, c.want)
		}
	}
}

func TestTransactions(t *testing.T) {
	s := newServer(t)
	s.token("some", `node "open" { policy = "read" } service "web" { policy = "write" } key_prefix "app/" { policy = "write" } key "app/secret" { policy = "deny" }`)
	key := func(verb kv.Verb, name string) health.TxnOp {
		return health.TxnOp{KV: &kv.TxnOp{Verb: verb, Key: name}}
	}
	node := func(verb catalog.Verb, name string) health.TxnOp {
		return health.TxnOp{Node: &catalog.NodeOp{Verb: verb, Node: catalog.Node{Name: name, Address: "10.0.0.3"}}}
	}
	service := func(verb catalog.Verb, on, id, name string) health.TxnOp {
		return health.TxnOp{Service: &catalog.ServiceOp{Verb: verb, Service: catalog.Service{Node: on, ID: id, Name: name}}}
	}
	check := func(verb catalog.Verb, id, service string) health.TxnOp {
		return health.TxnOp{Check: &health.CheckOp{Verb: verb, Check: health.Check{Node: "open", ID: id, ServiceID: service, ServiceName: "web"}}}
	}
	for _, c := range []struct {
		name        string
		ops         []health.TxnOp
		sees, hides string
	}{
		{"reads", []health.TxnOp{key(kv.VerbGet, "app/a"), key(kv.VerbGet, "app/secret"), key(kv.VerbGetTree, ""), node("get", "closed"), service("get", "open", "db-1", ""), check("get", "of-db", "")}, `"Key":"app/a"`, `secret other closed db "Op"`},
		{"reads of what is there", []health.TxnOp{node("get", "open"), service("get", "open", "web-1", ""), check("get", "of-web", "")}, `10.0.0.1 web-1 of-web`, `"Op"`},
		{"a read of a missing key that is closed", []health.TxnOp{key(kv.VerbGet, "missing")}, `"Errors":null`, "exist"},
		{"a read of a missing key", []health.TxnOp{key(kv.VerbGet, "app/missing")}, "doesn't exist", ""},
		{"a comparison with a closed key", []health.TxnOp{key(kv.VerbGet, "app/a"), key(kv.VerbCheckIndex, "app/secret")}, `"Op":1 key:read`, "stale"},
		{"writes", []health.TxnOp{key(kv.VerbSet, "app/a"), service("set", "open", "web-1", "web"), check("set", "of-web", "web-1"), service("delete", "open", "web-1", ""), check("delete", "of-web", "")}, "allowed", ""},
		{"writes that are closed", []health.TxnOp{key(kv.VerbSet, "app/a"), key(kv.VerbDelete, "other/b"), node("delete", "open"), service("set", "open", "db-1", "web"), check("set", "new", "db-1"), check("delete", "of-db", "")},
			`"Op":1 "Op":2 "Op":3 "Op":4 "Op":5 node:write service:write`, `"Op":0 db`},
		{"reads beside a write", []health.TxnOp{key(kv.VerbSet, "app/a"), key(kv.VerbGet, "app/secret"), key(kv.VerbGetTree, ""), node("get", "closed"), service("get", "open", "db-1", "web"), check("get", "of-db", "")},
			`"Op":1 "Op":2 "Op":3 "Op":4 "Op":5 key:read`, `"Op":0 db`},
	} {
		tx := &health.Transaction{Ops: c.ops}
		got := "allowed"
		if tx.ReadOnly() {
			got = s.read("some", tx)
		} else if r := s.Write(s.View(), "some", tx); r != nil {
			text, _ := json.Marshal(r.Txn)
			got = string(text)
		}
		for word := range strings.FieldsSeq(c.sees) {
			if !strings.Contains(got, word) {
				t.Errorf("%s: %s, want %q in it", c.name, got, word)
			}
		}
		for word := range strings.FieldsSeq(c.hides) {
			if strings.Contains(got, word) {
				t.Errorf("%s: %s, want no %q in it", c.name, got, word)
			}
		}
	}
}

// TestChangesCountAtOnce checks that cached permissions are invalidated immediately when a policy
// is restricted, a token is deleted, or a token expires.
func TestChangesCountAtOnce(t *testing.T) {
	s := newServer(t)
	s.token("some", `key_prefix "" { policy = "write" }`)
	s.apply(&acl.SetToken{Create: true, Token: acl.Token{Accessor: id(7), Secret: "short", CreatedAt: s.now.UnixNano(), ExpiresAt: s.now.Add(time.Hour).UnixNano(), Grants: acl.Grants{Policies: []acl.Link{{Name: "some"}}}}})
	p, _ := s.View().ACL.Policy(&acl.PolicyQuery{Name: "some"}, nil)
	may := func(token string) string {
		if r := s.Write(s.View(), token, &kv.Set{Key: "a"}); r != nil {
			return r.Err.Text
		}
		return "allowed"
	}
	for _, c := range []struct {
		name, token string
		change      func()
		want        string
	}{
		{"at first", "short", func() {}, "allowed"},
		{"after it expired", "short", func() { s.now = s.now.Add(time.Hour) }, "ACL not found"},
		{"before the policy is narrowed", "some", func() {}, "allowed"},
		{"after that", "some", func() {
			s.apply(&acl.SetPolicy{Policy: acl.Policy{ID: p.ID, Name: "some", Rules: `key "a" { policy = "read" }`}})
		}, "lacks permission"},
		{"after it was deleted", "some", func() { s.apply(&acl.DeleteToken{Accessor: p.ID}) }, "ACL not found"},
	} {
		c.change()
		if got := may(c.token); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

package enforce

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/state/statetest"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/znode"
)

func TestEveryOperationHasARule(t *testing.T) {
	s := newServer(t)
	if rules, declared := len(allRules.queries)+len(allRules.commands), len(statetest.Queries())+len(statetest.Commands()); rules != declared {
		t.Errorf("there are %d rules for %d declared queries and commands", rules, declared)
	}
	for _, q := range statetest.Queries() {
		if _, _, err := s.Authorize(s.View(), "root", q); err != nil {
			t.Errorf("%T with a management token: %v", q, err)
		}
		if _, _, err := s.Authorize(s.View(), "guess", q); mvcc.CodeOf(err) != mvcc.Denied {
			t.Errorf("%T with an unknown token: %v", q, err)
		}
	}
	for _, cmd := range statetest.Commands() {
		if r := s.Write(s.View(), "root", cmd); r != nil && r.Err != nil && r.Err.Code == mvcc.Internal {
			t.Errorf("%T with a management token: %v", cmd, r.Err)
		}
		switch cmd.(type) {
		case *acl.Bootstrap, *acl.Login, *acl.DescribeReplication, *acl.SyncReplication, *znode.Connect, *znode.Renew, *znode.Close, *etcd.Abandon,
			*shared.Join, *shared.Results, *shared.DropReceipt:
			continue
		}
		if r := s.Write(s.View(), "guess", cmd); r == nil || r.Err == nil || r.Err.Code != mvcc.Denied {
			t.Errorf("%T with an unknown token: %+v", cmd, r)
		}
	}
	undeclared := new(struct{})
	if _, _, err := s.Authorize(s.View(), "root", undeclared); mvcc.CodeOf(err) != mvcc.Internal {
		t.Errorf("a query without a rule: %v", err)
	}
	if r := s.Write(s.View(), "root", undeclared); r == nil || r.Err.Code != mvcc.Internal {
		t.Errorf("a command without a rule: %+v", r)
	}
}

func TestVisibility(t *testing.T) {
	s := newServer(t)
	s.ListKeys = true
	s.token("db", `service "db" { policy = "read" }`)
	s.token("db-open", `service "db" { policy = "read" } node "open" { policy = "read" }`)
	s.token("agent", `service "db" { policy = "read" } node "other" { policy = "write" }`)
	s.token("reader", `acl = "read" key_prefix "" { policy = "read" }`)
	s.token("lister", `key_prefix "app/" { policy = "list" }`)
	s.token("one-key", `key "app/a" { policy = "read" }`)
	s.apply(&kv.Write{Op: kv.TxnOp{Verb: kv.VerbLock, Key: "app/a", Session: "s-open"}})
	s.apply(&acl.SetAuthMethod{Create: true, Method: acl.AuthMethod{
		Name: "k8s", Type: "kubernetes", Config: `{"Host": "https://k8s.example", "serviceaccountjwt": "credential"}`,
	}})
	before := s.index
	for _, node := range []string{"open", "closed"} {
		s.apply(&health.Register{
			Node: catalog.Node{Name: node}, SkipNodeUpdate: true, Service: &catalog.Service{ID: "db-1", Name: "db", Tags: []string{"tag-" + node}}})
	}
	services := []health.Watched{{Kind: health.WatchServices}}
	txn := func(o health.TxnOp) any { return &health.Transaction{Ops: []health.TxnOp{o}} }
	held := &health.HeldQuery{Targets: []health.HeldTarget{
		{Node: "open"}, {Node: "open", ID: "db-1"}, {Node: "open", ID: "web-1"}, {Node: "open", ID: "web-1", Service: "web"},
		{Node: "open", ID: "web-1", Service: "db"}, {Node: "closed", ID: "db-1", Service: "db"}, {Node: "closed", Service: "db"},
	}}
	getCheck := func(id string) any {
		return txn(health.TxnOp{Check: &health.CheckOp{Verb: catalog.VerbGet, Check: health.Check{Node: "closed", ID: id}}})
	}
	for _, c := range []struct {
		token        string
		q            any
		want, hidden string
	}{
		{"root", held, "[1,1,1,1,0,1,1]", "2"},
		{"db-open", held, "[1,1,0,0,0,0,0]", "2"},
		{"db", held, "[0,0,0,0,0,0,0]", "2"},
		{"agent", held, "[0,1,0,0,0,1,0]", "2"},
		{"db", &catalog.Services{}, "[]", "db"},
		{"db-open", &catalog.Services{}, "tag-open", "tag-closed"},
		{"db", &health.Changes{Of: services}, `"Of":0`, `"db"`},
		{"db-open", &health.Changes{Of: services}, `"Services":[{"Name":"db","Tags":["tag-open"]}]`, "db-1"},
		{"db-open", &health.Changes{Of: services, Since: before}, `"Tags":["tag-open"]`, "tag-closed"},
		{"db-open", &health.Changes{Of: services, Since: before + 1}, `"Steps":[]`, "tag-closed"},
		{"db", txn(health.TxnOp{Service: &catalog.ServiceOp{Verb: catalog.VerbGet, Service: catalog.Service{Node: "closed", ID: "db-1"}}}), "tag-closed", "10.0.0.2"},
		{"db", getCheck("of-db"), "of-db", "10.0.0.2"},
		{"db", getCheck("of-node"), `"Errors":null`, "of-node"},
		{"one-key", txn(health.TxnOp{KV: &kv.TxnOp{Verb: kv.VerbGetTree}}), "app/a", "app/secret"},
		{"reader", &kv.Locks{}, "[]", "app/a"},
		{"lister", &kv.Locks{}, "app/a", "denied"},
		{"reader", &acl.AuthMethodQuery{Name: "k8s"}, "k8s.example", "credential"},
		{"reader", &acl.AuthMethods{}, "k8s", "credential"},
		{"root", &acl.AuthMethodQuery{Name: "k8s"}, "credential", "hidden"},
	} {
		if got := s.read(c.token, c.q); !strings.Contains(got, c.want) || strings.Contains(got, c.hidden) {
			t.Errorf("%s reads %T%+v: got %s, want %s and no %s", c.token, c.q, c.q, got, c.want, c.hidden)
		}
	}
}

func TestDryRunKeepsSizeLimits(t *testing.T) {
	s := newServer(t)
	s.token("reader", `key_prefix "" { policy = "read" }`)
	s.apply(&kv.Set{Key: "large", Value: make([]byte, 500_000)})
	ops := slices.Repeat([]health.TxnOp{{KV: &kv.TxnOp{Verb: kv.VerbGetTree}}}, 127)
	ops = append(ops, health.TxnOp{Check: &health.CheckOp{Verb: catalog.VerbDelete, Check: health.Check{Node: "x", ID: "x"}}})
	if r := s.Write(s.View(), "reader", &health.Transaction{Ops: ops}); r == nil || r.Err == nil {
		t.Error("a transaction that repeats a large value 127 times was accepted")
	}
}

func TestPermissionCacheIsBoundedInBytes(t *testing.T) {
	s := newServer(t)
	var rules strings.Builder
	for i := range 250 {
		fmt.Fprintf(&rules, "key \"%01000d\" { policy = \"read\" }\n", i)
	}
	s.token("large", rules.String())
	most := maxCallerBytes / rules.Len()
	for i := range most + 1 {
		secret := id(5000 + i)
		s.apply(&acl.SetToken{Create: true, Token: acl.Token{Accessor: id(9000 + i), Secret: acl.Secret(secret), Grants: acl.Grants{Policies: []acl.Link{{Name: "large"}}}}})
		if _, err := s.Authorizer(s.View(), secret); err != nil {
			t.Fatal(err)
		}
	}
	if n := cache.Len(s.callers); n == 0 || n > most {
		t.Errorf("%d tokens are cached, want 1 to %d", n, most)
	}
}

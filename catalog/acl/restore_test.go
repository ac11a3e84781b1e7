package acl

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/internal/mvcc"
)

// loadedTable returns a table with the built-in policies and the given rows.
func loadedTable(rows ...any) *Table {
	x := NewTable().Txn(nil, 1)
	for _, p := range BuiltinPolicies() {
		x.Load(nil, &p)
	}
	for _, row := range rows {
		x.Load(nil, row)
	}
	return x.Commit()
}

func TestMissingFrom(t *testing.T) {
	const now = 100
	token := &Token{Accessor: "a", Secret: "s"}
	for _, c := range []struct {
		name       string
		own, other *Token
		missing    bool
	}{
		{"unchanged", token, token, false},
		{"deleted", token, &Token{Accessor: "b", Secret: "t"}, true},
		{"the same secret with another accessor", token, &Token{Accessor: "b", Secret: "s"}, false},
		{"the same accessor with another secret", token, &Token{Accessor: "a", Secret: "t"}, true},
		{"the secret has expired in the other table", token, &Token{Accessor: "b", Secret: "s", ExpiresAt: now}, true},
		{"expired", &Token{Accessor: "b", Secret: "t", ExpiresAt: now}, token, false},
		{"anonymous", &Token{Accessor: AnonymousAccessor, Secret: AnonymousSecret}, token, false},
	} {
		if got := loadedTable(c.own).MissingFrom(loadedTable(c.other), now); (len(got) == 1) != c.missing {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

func TestManagerFor(t *testing.T) {
	const now = 100
	global, custom := Grants{Policies: []Link{{ID: GlobalManagement}}}, Grants{Policies: []Link{{ID: "p"}}}
	writes, reads := &Policy{ID: "p", Name: "p", Rules: `acl = "write"`}, &Policy{ID: "p", Name: "p", Rules: `acl = "read"`}
	root, admin := &Token{Accessor: "a", Secret: "s", Grants: global}, &Token{Accessor: "a", Secret: "s", Grants: custom}
	for _, c := range []struct {
		name              string
		current, snapshot []any
		want              string // the policy of the token that must be added
	}{
		{"a new token", []any{root}, nil, GlobalManagement},
		{"the snapshot has the token", []any{root}, []any{root}, ""},
		{"the snapshot has the secret without the permission", []any{root}, []any{&Token{Accessor: "b", Secret: "s"}}, GlobalManagement},
		{"the snapshot has the secret in an expired token", []any{root}, []any{&Token{Accessor: "b", Secret: "s", Grants: global, ExpiresAt: now}}, GlobalManagement},
		{"the snapshot has the policy", []any{admin, writes}, []any{writes}, "p"},
		{"the snapshot has other rules", []any{admin, writes}, []any{reads}, GlobalManagement},
		{"the snapshot lacks the role", []any{&Token{Accessor: "a", Secret: "s", Roles: []Link{{ID: "r"}}}, &Role{ID: "r", Grants: global}}, nil, GlobalManagement},
		{"no acl:write", []any{admin, reads}, []any{writes}, ""},
		{"acl:write in another datacenter", []any{admin, &Policy{ID: "p", Rules: writes.Rules, Datacenters: []string{"dc2"}}}, nil, ""},
		{"expired", []any{&Token{Accessor: "a", Secret: "s", Grants: global, ExpiresAt: now}}, nil, ""},
		{"another secret", []any{&Token{Accessor: "b", Secret: "t", Grants: global}}, nil, ""},
		{"anonymous", []any{&Token{Accessor: AnonymousAccessor, Secret: "s", Grants: global}}, nil, ""},
	} {
		snapshot, got := loadedTable(c.snapshot...), ""
		x := snapshot.Txn(nil, 2)
		if token := loadedTable(c.current...).ManagerFor(snapshot, "s", "dc1", now); token != nil {
			got += token.Grants.Policies[0].ID
			x.Put(token)
		}
		if got != c.want {
			t.Errorf("%s: got the policy %q, want %q", c.name, got, c.want)
		}
		if after := x.Commit(); got != "" && (after.tokens.Len() != 1 || !after.Manages(after.bySecret("s"), "dc1")) {
			t.Errorf("%s: the result has %d tokens, and the secret belongs to %v", c.name, after.tokens.Len(), after.bySecret("s"))
		}
	}
}

func TestDeletionsAreBounded(t *testing.T) {
	const now = 100
	table, index := NewTable(), uint64(0)
	remove := func(tokens ...*Token) {
		var changes []mvcc.Change
		for _, token := range tokens {
			changes = append(changes, mvcc.Change{Before: token})
		}
		index++
		x := table.Txn(nil, index)
		x.RecordDeletions(changes, now)
		table = x.Commit()
	}
	fill := func(method string) {
		for i := range maxDeletedTokens {
			remove(&Token{Secret: Secret(fmt.Sprint(method, i)), AuthMethod: method})
		}
	}
	expect := func(want map[Secret]bool) {
		t.Helper()
		for secret, want := range want {
			if got := table.Deletion(secret) != nil; got != want || table.deleted.Len() != maxDeletedTokens {
				t.Errorf("%s is recorded: %t, among %d records", secret, got, table.deleted.Len())
			}
		}
	}
	global := Grants{Policies: []Link{{ID: GlobalManagement}}}
	remove(&Token{Secret: "root", Grants: global}, &Token{Secret: "web"}, &Token{Secret: "expired", ExpiresAt: now},
		&Token{Secret: "root login", Grants: global, AuthMethod: "ci"})
	fill("ci")
	expect(map[Secret]bool{"root": true, "web": true, "expired": false, "root login": false, "ci1": false, "ci2": true})
	fill("")
	remove(&Token{Secret: "login", AuthMethod: "ci"})
	expect(map[Secret]bool{"root": true, "web": false, "0": false, "1": true, "login": false})
}

func TestInheritDeletions(t *testing.T) {
	gone, old := &Token{Accessor: "a", Secret: "gone"}, &Token{Accessor: "b", Secret: "old"}
	x := NewTable().Txn(nil, 1)
	x.RecordDeletions([]mvcc.Change{{Before: gone}, {Before: old}, {Before: &Token{Secret: "again"}}}, 0)
	x.RecordDeletions([]mvcc.Change{{After: &Token{Secret: "again"}}}, 0)
	current := x.Commit()
	for _, revive := range []bool{false, true} {
		x := loadedTable(old).Txn(nil, 2)
		x.InheritDeletions(current, revive, 0)
		got := x.Commit()
		if (got.bySecret("old") != nil) != revive || (got.Deletion("old") == nil) != revive || got.Deletion("gone") == nil || got.Deletion("again") != nil {
			t.Errorf("revive = %t: got the token %v and %d records", revive, got.bySecret("old"), got.deleted.Len())
		}
	}
}

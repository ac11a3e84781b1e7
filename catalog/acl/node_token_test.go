package acl_test

import (
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
)

const joinRules = `node_prefix "" { policy = "write" } node "ended" { policy = "read" } node_prefix "hidden" { policy = "deny" }
	agent_prefix "" { policy = "write" } session_prefix "" { policy = "write" } service "web" { policy = "write" } acl = "write"`

// Hosts store their tokens, so the derivation must never change.
func TestNodeTokenIsStable(t *testing.T) {
	const want = "node.f94db91f5c631844.9748e203a54e8f98a2c103a1e21ed28c.vm"
	if got := acl.NodeToken("e5c8201e-1a7a-4089-891e-0753cffcfa3c", "VM"); string(got) != want || !got.IsNodeToken() {
		t.Errorf("got %s, want %s", string(got), want)
	}
}

func TestNodeTokenPermissions(t *testing.T) {
	s := newStore()
	s.must(t, acl.NewInstall(0, nil), policy(1, "join", joinRules), token(2, "parent", "join", "global-management"))
	for _, c := range []struct {
		node     string
		resource acl.Resource
		name     string
		access   acl.Access
		want     bool
	}{
		{"a", acl.Node, "a", acl.Write, true},
		{"A.example", acl.Node, "a.EXAMPLE", acl.Write, true},
		{"a", acl.Agent, "a", acl.Write, true},
		{"a", acl.Session, "a", acl.Write, true},
		{"a", acl.Service, "web", acl.Write, true},
		{"a", acl.Node, "b", acl.Read, true},
		{"a", acl.Node, "ab", acl.Write, false},
		{"a", acl.Agent, "b", acl.Write, false},
		{"a", acl.Session, "b", acl.Write, false},
		{"a", acl.ACL, "", acl.Read, false},
		{"ended", acl.Node, "ended", acl.Write, false},
		{"hidden", acl.Node, "hidden", acl.Read, false},
	} {
		for _, open := range []bool{false, true} {
			scope := acl.Scope{Open: open}
			bySecret, err := s.Authorizer(acl.NodeToken("parent", c.node), 0, scope)
			if err != nil {
				t.Fatal(err)
			}
			byAccessor, err := s.AuthorizerOf(bySecret.Accessor, 0, scope)
			if err != nil {
				t.Fatal(err)
			}
			sent, err := bySecret.Granted().Authorizer()
			if err != nil {
				t.Fatal(err)
			}
			for _, a := range []*acl.Authorizer{bySecret, byAccessor, sent} {
				if a.Decide(c.resource, c.name, c.access).Allowed != c.want || a.Management() || a.Accessor != uuid(2)+"/"+strings.ToLower(c.node) {
					t.Errorf("%+v with default allow %v: wrong decision of %s", c, open, a.Accessor)
				}
			}
		}
	}
	if parent, _ := s.Authorizer("parent", 0, acl.Scope{}); !parent.Decide(acl.Node, "b", acl.Write).Allowed {
		t.Error("resolving a node token has changed the rules of its join token")
	}
}

func TestOnlyJoinTokensHaveNodeTokens(t *testing.T) {
	s := newStore()
	byRole, anonymous := token(14, "by role"), token(0, "", "join")
	byRole.Token.Roles = []acl.Link{{Name: "hosts"}}
	anonymous.Create, anonymous.Token.Accessor = false, acl.AnonymousAccessor
	s.must(t, acl.NewInstall(0, nil), policy(1, "join", ""), policy(2, "join-web", ""), policy(3, "joiner", ""),
		role(4, "hosts", acl.Grants{Policies: []acl.Link{{Name: "join"}}}),
		token(11, "all", "join"), token(12, "web", "joiner", "join-web"), token(13, "other", "joiner"), byRole, anonymous)
	for accessor, c := range map[string]struct {
		parent acl.Secret
		valid  bool
	}{uuid(11): {"all", true}, uuid(12): {"web", true}, uuid(13): {"other", false}, uuid(14): {"by role", false}, acl.AnonymousAccessor: {acl.AnonymousSecret, false}} {
		_, bySecret := s.Authorizer(acl.NodeToken(c.parent, "a"), 0, acl.Scope{})
		_, byAccessor := s.AuthorizerOf(accessor+"/a", 0, acl.Scope{})
		if (bySecret == nil) != c.valid || (byAccessor == nil) != c.valid {
			t.Errorf("a node token of %s: %v, %v", string(c.parent), bySecret, byAccessor)
		}
	}
	own := string(acl.NodeToken("all", "a"))
	stem := strings.TrimSuffix(own, "a")
	for _, altered := range []string{stem + "b", stem + "A", stem, own[1:], own + "\n", own[:22] + "0" + own[22:], "node.zzzzzzzzzzzzzzzz..a", string(acl.NodeToken(acl.Secret(own), "b"))} {
		if _, err := s.Authorizer(acl.Secret(altered), 0, acl.Scope{}); err == nil {
			t.Errorf("%q is valid", altered)
		}
	}
}

func TestNodeTokenSharesTheFateOfItsJoinToken(t *testing.T) {
	own := acl.NodeToken("parent", "a")
	parent := token(2, "parent", "join")
	parent.Token.ExpiresAt, parent.Token.Local = int64(time.Hour), true
	for name, change := range map[string]any{
		"deleted":        &acl.DeleteToken{Accessor: uuid(2)},
		"renamed policy": &acl.SetPolicy{Policy: acl.Policy{ID: uuid(1), Name: "hosts"}},
		"deleted policy": &acl.DeletePolicy{ID: uuid(1)},
	} {
		s := newStore()
		s.must(t, policy(1, "join", joinRules), parent)
		cached, err := s.Authorizer(own, 0, acl.Scope{})
		if _, expired := s.Authorizer(own, int64(time.Hour), acl.Scope{}); err != nil || expired == nil || cached.ExpiresAt != int64(time.Hour) || !s.IsLocal(own) {
			t.Fatalf("before the change: %v, %v", err, expired)
		}
		s.must(t, change)
		if _, err := s.Authorizer(own, 0, acl.Scope{}); err == nil || s.Made(cached) {
			t.Errorf("%s: the node token is still valid", name)
		}
	}
}

func TestQueriesHideTheJoinTokensSecret(t *testing.T) {
	s := newStore()
	s.must(t, policy(1, "join", ""), token(2, "parent", "join"))
	own := acl.NodeToken("parent", "a")
	for want, q := range map[acl.Secret]*acl.TokenQuery{own: {Secret: own}, acl.HiddenSecret: {Accessor: uuid(2) + "/a"}} {
		if got, _ := s.Token(q, nil); got == nil || got.Secret != want || got.Accessor != uuid(2)+"/a" || got.Description != "Node token of a" {
			t.Errorf("%+v: got %+v", q, got)
		}
	}
	if got, _ := s.Token(&acl.TokenQuery{Accessor: uuid(2) + "/"}, nil); got != nil {
		t.Errorf("an accessor ID without a node: got %+v", got)
	}
}

func TestNodeTokenNames(t *testing.T) {
	longest := strings.Repeat("a", 218)
	for name, want := range map[string]string{"IP-10_0.ec2": "", longest: "", longest + "a": "219 bytes", "": "must consist", "a b": "must consist", "a/b": "must consist", "ü": "must consist"} {
		err := acl.CheckNodeTokenName(name)
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) || acl.NodeToken("parent", name).IsNodeToken() != (want == "") {
			t.Errorf("%q: got %v, want %q", name, err, want)
		}
	}
}

package enforce

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// TestFollow changes the permissions of tokens that have blocking queries. Only the queries whose
// token is affected may be woken.
func TestFollow(t *testing.T) {
	s := newServer(t)
	s.token("other", `key_prefix "" { policy = "read" }`)
	s.token("some", `key_prefix "" { policy = "read" }`)
	policy, _ := s.View().ACL.Policy(&acl.PolicyQuery{Name: "some"}, nil)
	s.apply(&acl.SetRole{Role: acl.Role{ID: id(50), Name: "crew", Grants: acl.Grants{Policies: []acl.Link{{ID: policy.ID}}}}, Create: true})
	s.apply(&acl.SetToken{Token: acl.Token{Accessor: id(51), Secret: "by-role", Roles: []acl.Link{{ID: id(50)}}}, Create: true})
	s.apply(&acl.SetToken{Token: acl.Token{Accessor: id(52), Secret: "short", ExpiresAt: s.now.Add(time.Hour).UnixNano()}, Create: true})

	tokens := []string{"other", "some", "by-role", "short", "", "guess"}
	woken := func(about string, change func(), want ...string) {
		t.Helper()
		waiting := map[string]<-chan struct{}{}
		for _, token := range tokens {
			first, end := s.Follow(s.View(), token, nil)
			defer end()
			second, end := s.Follow(s.View(), token, nil)
			defer end()
			if first != second {
				t.Errorf("two readers with %q wait for different things", token)
			}
			waiting[token] = first
		}
		change()
		s.recheck(s.View())
		expected := map[string]bool{"guess": true} // a query with an unknown token is woken at once
		for _, token := range want {
			expected[token] = true
		}
		for token, changed := range waiting {
			select {
			case <-changed:
				if !expected[token] {
					t.Errorf("%s: readers with %q are woken", about, token)
				}
			default:
				if expected[token] {
					t.Errorf("%s: readers with %q go on waiting", about, token)
				}
			}
		}
	}
	woken("nothing changes", func() {})
	woken("another token is created", func() { s.token("new", `operator = "read"`) })
	woken("a policy is narrowed", func() {
		s.apply(&acl.SetPolicy{Policy: acl.Policy{ID: policy.ID, Name: "some", Rules: `key "a" { policy = "read" }`}})
	}, "some", "by-role")
	woken("a role loses its policy", func() { s.apply(&acl.SetRole{Role: acl.Role{ID: id(50), Name: "crew"}}) }, "by-role")
	woken("a token expires", func() { s.now = s.now.Add(time.Hour) }, "short")
	tokens = []string{"some", ""}
	woken("a token is deleted", func() {
		token, _ := s.View().ACL.Token(&acl.TokenQuery{Secret: "some"}, nil)
		s.apply(&acl.DeleteToken{Accessor: token.Accessor})
	}, "some")
	if len(s.waiting) > 0 {
		t.Errorf("%d tokens are looked at for nobody", len(s.waiting))
	}
}

// A blocking query for a prepared query's result must watch the token that is stored in the
// prepared query, because that token filters the result.
func TestFollowTheTokenOfAQuery(t *testing.T) {
	s := newServer(t)
	owner, end := s.Follow(s.View(), "root", nil)
	defer end()
	reader, end := s.Follow(s.View(), "", &prepared.Execute{Name: "lent"})
	defer end()
	if owner != reader {
		t.Error("the reader would not be told that the query's token has lost its rights")
	}
}

// TestGranted queries the permissions of tokens, and makes authorization decisions from the result,
// as another agent would.
func TestGranted(t *testing.T) {
	s := newServer(t)
	s.token("some", `key "a" { policy = "read" } key_prefix "b\"/" { policy = "deny" }`)
	some, _ := s.View().ACL.Token(&acl.TokenQuery{Secret: "some"}, nil)
	for _, q := range []struct {
		token, accessor string
		code            mvcc.Code
	}{{"some", "", 0}, {"some", some.Accessor, 0}, {"root", some.Accessor, 0}, {"some", id(0), mvcc.Denied}, {"guess", "", mvcc.Denied}, {"root", id(99), mvcc.Unknown}} {
		cut, err := s.Read(s.View(), q.token, &acl.GrantsQuery{Accessor: q.accessor})
		if mvcc.CodeOf(err) != q.code {
			t.Errorf("%+v: %v", q, err)
		}
		if err != nil {
			continue
		}
		shown, _ := cut(&acl.Granted{})
		authorizer, err := shown.(*acl.Granted).Authorizer()
		if err != nil || authorizer.Accessor != some.Accessor || !authorizer.Decide(acl.Key, "a", acl.Read).Allowed || authorizer.Decide(acl.Key, `b"/c`, acl.Read).Allowed {
			text, _ := json.Marshal(shown)
			t.Errorf("%+v is answered with %s, %v", q, text, err)
		}
	}
}

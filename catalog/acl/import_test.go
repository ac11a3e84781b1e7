package acl_test

import (
	"fmt"
	"maps"
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/muster-sd/muster/catalog/acl"
)

// spreadID returns IDs that fall into different buckets.
func spreadID(n int) string { return fmt.Sprintf("%02x111111-2222-4333-8444-%012d", n%256, n) }

func importedToken(n int) acl.Token {
	return acl.Token{Accessor: spreadID(n), Secret: acl.Secret(fmt.Sprint("secret-", n)), CreatedAt: 7}
}

func (s *store) load(c *acl.Import) {
	for _, batch := range c.Batches() {
		s.index++
		x := s.Txn(nil, s.index)
		x.Import(batch)
		s.Table = x.Commit()
	}
}

func TestImport(t *testing.T) {
	s := newStore()
	token := importedToken(1)
	token.AuthMethod, token.ExpiresAt, token.Grants.Policies = "gone", 8, []acl.Link{{ID: spreadID(1), Name: "a"}, {ID: spreadID(9)}}
	all := &acl.Import{
		Policies: []acl.Policy{{ID: spreadID(1), Name: "a", Rules: `key "k" { policy = "deny" }`}, {ID: spreadID(2), Name: "b"}},
		Roles:    []acl.Role{{ID: spreadID(1), Name: "r"}}, Tokens: []acl.Token{token},
		Methods: []acl.AuthMethod{{Name: "m"}}, Rules: []acl.BindingRule{{ID: spreadID(1), AuthMethod: "m"}},
	}
	s.load(all)
	s.load(all)
	s.Rows(func(row any) bool {
		if m, ok := row.(*acl.LastModified); ok && m.Index != 1 {
			t.Errorf("equal %s were written again", m.Name)
		}
		return true
	})

	s.load(&acl.Import{Policies: []acl.Policy{{ID: spreadID(2), Name: "a"}}, Roles: []acl.Role{{ID: spreadID(2), Name: "r"}}})
	if a, err := s.Authorizer(token.Secret, 0, acl.Scope{Open: true}); err != nil || a.Check(acl.Key, "k", acl.Read) == nil {
		t.Errorf("a policy that lost its name no longer denies access: %v", err)
	}
	token.Accessor = spreadID(2)
	s.load(&acl.Import{
		Tokens: []acl.Token{token}, DeleteTokens: []string{spreadID(9)}, DeleteMethods: []string{"m"},
		DeletePolicies: []string{spreadID(1)}, DeleteRoles: []string{spreadID(1)}, DeleteRules: []string{spreadID(1)},
	})
	if got, _ := s.Tokens(&acl.Tokens{}, nil); len(got) != 1 || got[0].Accessor != token.Accessor || got[0].CreatedAt != 7 {
		t.Errorf("after replacing a token by its secret: %+v", got)
	}
	policy, _ := s.Policy(&acl.PolicyQuery{Name: "a"}, nil)
	role, _ := s.Role(&acl.RoleQuery{Name: "r"}, nil)
	methods, _ := s.AuthMethods(nil, nil)
	rules, _ := s.BindingRules(&acl.BindingRules{}, nil)
	if policy == nil || role == nil || len(methods)+len(rules) > 0 {
		t.Errorf("after the deletions: %v %v %v %v", policy, role, methods, rules)
	}
}

func TestImportCheck(t *testing.T) {
	for want, c := range map[string]acl.Import{
		`policy "p"`:        {Policies: []acl.Policy{{ID: spreadID(1), Name: "p", Rules: "{"}}},
		`link to "p"`:       {Roles: []acl.Role{{ID: spreadID(1), Name: "r", Grants: acl.Grants{Policies: []acl.Link{{Name: "p"}}}}}},
		`auth method "m"`:   {Methods: []acl.AuthMethod{{Name: "m", Type: "aws-iam"}}},
		`binding rule "x"`:  {Rules: []acl.BindingRule{{ID: "x"}}},
		"missing or hidden": {Tokens: []acl.Token{{Accessor: spreadID(1), Secret: acl.HiddenSecret}}},
		"anonymous token":   {Tokens: []acl.Token{{Accessor: spreadID(1), Secret: acl.AnonymousSecret}}},
	} {
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestExportAndBatches(t *testing.T) {
	all := &acl.Import{}
	for n := range 2560 {
		all.Tokens = append(all.Tokens, importedToken(n))
	}
	for n := range 3 {
		all.Policies = append(all.Policies, acl.Policy{ID: spreadID(n), Name: fmt.Sprint(n), Description: strings.Repeat("x", 300<<10)})
	}
	all.Tokens[0].Local = true
	for _, batch := range all.Batches() {
		var entry []byte
		if err := codec.NewEncoderBytes(&entry, new(codec.MsgpackHandle)).Encode(batch); err != nil || len(entry) > 512<<10 {
			t.Errorf("a batch has %d bytes: %v", len(entry), err)
		}
	}
	primary, secondary := newStore(), newStore()
	changed := importedToken(2)
	changed.Secret = "another"
	for _, step := range []struct {
		change *acl.Import
		sent   int
	}{
		{all, 2559},
		{&acl.Import{}, 0},
		{&acl.Import{DeleteTokens: []string{spreadID(1)}, DeletePolicies: []string{spreadID(1)}}, 9},
		{&acl.Import{Tokens: []acl.Token{changed}}, 10},
	} {
		primary.load(step.change)
		export, _ := primary.Export(&acl.ExportQuery{Tokens: true, Digests: secondary.Digests()}, nil)
		secondary.load(secondary.Diff(export))
		if equal := maps.Equal(primary.Digests(), secondary.Digests()); !equal || len(export.Tokens) != step.sent {
			t.Errorf("sent %d tokens, want %d; equal afterwards: %v", len(export.Tokens), step.sent, equal)
		}
	}
	if export, _ := primary.Export(&acl.ExportQuery{}, nil); len(export.Tokens) > 0 {
		t.Error("an export without tokens has secrets")
	}
}

// The Same methods must compare every field. A change to a field that they ignore would never be
// replicated.
func TestSameCoversEveryField(t *testing.T) {
	everyFieldDiffers(t, (*acl.Policy).Same)
	everyFieldDiffers(t, (*acl.Role).Same)
	everyFieldDiffers(t, (*acl.Token).Same)
}

func everyFieldDiffers[Row any](t *testing.T, same func(a, b *Row) bool) {
	var first, second Row
	var walk func(name string, a, b reflect.Value)
	walk = func(name string, a, b reflect.Value) {
		switch a.Kind() {
		case reflect.Struct:
			for i := range a.NumField() {
				walk(a.Type().Name()+"."+a.Type().Field(i).Name, a.Field(i), b.Field(i))
			}
			return
		case reflect.Slice:
			a.Set(reflect.MakeSlice(a.Type(), 1, 1))
			b.Set(reflect.MakeSlice(a.Type(), 1, 1))
			walk(name, a.Index(0), b.Index(0))
			return
		case reflect.Bool:
			a.SetBool(true)
		default:
			a.Set(reflect.ValueOf('x').Convert(a.Type()))
		}
		if ignored := name == "Link.Name" || strings.HasSuffix(name, "Index"); same(&first, &second) != ignored {
			t.Errorf("Same returns %v if %s differs", !ignored, name)
		}
		b.Set(a)
	}
	walk("", reflect.ValueOf(&first).Elem(), reflect.ValueOf(&second).Elem())
}

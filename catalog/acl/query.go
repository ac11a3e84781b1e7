package acl

import "github.com/muster-sd/muster/kv/mvcc"

// PolicyQuery asks for one policy, by its ID or, if that is empty, by its name. The answer
// is a *[Policy], nil if there is none.
type PolicyQuery struct {
	ID   string `codec:"ID"`
	Name string `codec:"Name"`
}

// Policies asks for all policies. The answer is a []*[Policy] by ID.
type Policies struct{}

// RoleQuery asks for one role, by its ID or, if that is empty, by its name. The answer is a
// *[Role] whose links have names, nil if there is none.
type RoleQuery struct {
	ID   string `codec:"ID"`
	Name string `codec:"Name"`
}

// Roles asks for all roles that have a policy, or for all if Policy is empty. The answer is
// a []*[Role] by ID.
type Roles struct {
	Policy string `codec:"Policy"`
}

// TokenQuery asks for one token, by its accessor or, if that is empty, by its secret. The
// answer is a *[Token] whose links have names, nil if there is none.
type TokenQuery struct {
	Accessor string `codec:"Accessor"`
	Secret   Secret `codec:"Secret"`
}

// Tokens asks for all tokens that have each policy, role, service identity and
// authentication method that is not empty. Policies and roles are given by ID. The answer
// is a []*[Token] by accessor.
type Tokens struct {
	Policy     string `codec:"Policy"`
	Role       string `codec:"Role"`
	Service    string `codec:"Service"`
	AuthMethod string `codec:"AuthMethod"`
}

// Policy answers a [PolicyQuery].
func (t *Table) Policy(q *PolicyQuery, w *mvcc.Watch) (*Policy, uint64) {
	index := t.index(w, markPolicies)
	if q.ID == "" {
		p, _ := findByName(t.policyNames, q.Name)
		return p, index
	}
	p, _ := t.policies.Get(q.ID, nil)
	return p, index
}

// Policies answers a [Policies].
func (t *Table) Policies(_ *Policies, w *mvcc.Watch) ([]*Policy, uint64) {
	out := make([]*Policy, 0, t.policies.Len())
	for _, p := range t.policies.Prefix("", nil) {
		out = append(out, p)
	}
	return out, t.index(w, markPolicies)
}

// Role answers a [RoleQuery].
func (t *Table) Role(q *RoleQuery, w *mvcc.Watch) (*Role, uint64) {
	index := t.index(w, markPolicies, markRoles)
	r, ok := t.roles.Get(q.ID, nil)
	if q.ID == "" {
		r, ok = findByName(t.roleNames, q.Name)
	}
	if !ok {
		return nil, index
	}
	return showRole(t, r), index
}

// Roles answers a [Roles].
func (t *Table) Roles(q *Roles, w *mvcc.Watch) ([]*Role, uint64) {
	out := []*Role{}
	for _, r := range t.roles.Prefix("", nil) {
		if q.Policy == "" || hasLink(r.Grants.Policies, q.Policy) {
			out = append(out, showRole(t, r))
		}
	}
	return out, t.index(w, markPolicies, markRoles)
}

// Token answers a [TokenQuery].
func (t *Table) Token(q *TokenQuery, w *mvcc.Watch) (*Token, uint64) {
	index := t.index(w, markPolicies, markRoles, markTokens)
	token, ok := t.tokens.Get(q.Accessor, nil)
	if q.Accessor == "" {
		token = t.bySecret(q.Secret)
		ok = token != nil
	}
	if !ok {
		return nil, index
	}
	return showToken(t, token), index
}

// Tokens answers a [Tokens].
func (t *Table) Tokens(q *Tokens, w *mvcc.Watch) ([]*Token, uint64) {
	out := []*Token{}
	for _, token := range t.tokens.Prefix("", nil) {
		if token.matches(q) {
			out = append(out, showToken(t, token))
		}
	}
	return out, t.index(w, markPolicies, markRoles, markTokens)
}

func (t *Token) matches(q *Tokens) bool {
	return (q.Policy == "" || hasLink(t.Grants.Policies, q.Policy)) &&
		(q.Role == "" || hasLink(t.Roles, q.Role)) &&
		(q.Service == "" || t.Grants.hasService(q.Service)) &&
		(q.AuthMethod == "" || t.AuthMethod == q.AuthMethod)
}

// findByName returns the row with exactly this name, or else the only one whose name differs
// from it in letter case. Commands must not use it: released servers apply them with exact
// names.
func findByName[Row any](rows mvcc.Map[*Row], name string) (found *Row, ok bool) {
	if row, ok := rows.Get(name, nil); ok {
		return row, true
	}
	name = lowerASCII(name)
	for stored, row := range rows.Prefix("", nil) {
		if len(stored) != len(name) || lowerASCII(stored) != name {
			continue
		}
		if found != nil {
			return nil, false
		}
		found = row
	}
	return found, found != nil
}

// index puts marks under watch and returns the highest one.
func (t *Table) index(w *mvcc.Watch, names ...string) uint64 {
	index := uint64(1)
	for _, name := range names {
		if m, ok := t.marks.Get(name, w); ok {
			index = max(index, m.Index)
		}
	}
	return index
}

// names finds the names of policies and roles: those of a view, or those within a
// transaction.
type names interface {
	policyName(id string) (name string, exists bool)
	roleName(id string) (name string, exists bool)
}

func (t *Table) policyName(id string) (string, bool) { return nameOf(t.policies.Get(id, nil)) }
func (t *Table) roleName(id string) (string, bool)   { return nameOf(t.roles.Get(id, nil)) }
func (x *Txn) policyName(id string) (string, bool)   { return nameOf(x.policies.Get(id)) }
func (x *Txn) roleName(id string) (string, bool)     { return nameOf(x.roles.Get(id)) }

func nameOf[Row interface{ name() string }](row Row, exists bool) (string, bool) {
	if !exists {
		return "", false
	}
	return row.name(), true
}

func (p *Policy) name() string { return p.Name }
func (r *Role) name() string   { return r.Name }

// showRole returns a role as its readers see it.
func showRole(n names, r *Role) *Role {
	if len(r.Grants.Policies) == 0 {
		return r
	}
	shown := *r
	shown.Grants.Policies = showLinks(r.Grants.Policies, n.policyName)
	return &shown
}

// showToken returns a token as its readers see it.
func showToken(n names, token *Token) *Token {
	if len(token.Grants.Policies)+len(token.Roles) == 0 {
		return token
	}
	shown := *token
	shown.Grants.Policies = showLinks(token.Grants.Policies, n.policyName)
	shown.Roles = showLinks(token.Roles, n.roleName)
	return &shown
}

// showLinks adds the names to links, and leaves out those to what was deleted.
func showLinks(links []Link, name func(id string) (string, bool)) []Link {
	var out []Link
	for _, l := range links {
		if name, ok := name(l.ID); ok {
			out = append(out, Link{ID: l.ID, Name: name})
		}
	}
	return out
}

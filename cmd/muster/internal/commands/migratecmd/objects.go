package migratecmd

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/acl/login"
	"github.com/muster-sd/muster/health/migration"
)

// object is an ACL object or a prepared query, without its indexes.
type object struct {
	migration.Object
	name string // the name to print
	// unique is the value that must be unique among objects of this kind: the name, or for a token,
	// the secret.
	unique string
	links  []migration.Object
	// global is set if secondary datacenters get the object through ACL replication.
	global bool
	// unsupported is the reason why the object is skipped, if any.
	unsupported string
	write       edit
}

func (o *object) builtIn() bool {
	return o.Kind == migration.Policy && (o.ID == acl.GlobalManagement || o.ID == acl.GlobalReadOnly)
}

func (o *object) equal(other *object) bool {
	var a, b migration.Import
	o.write(&a)
	other.write(&b)
	ours, err := migration.Marshal(&a)
	theirs, _ := migration.Marshal(&b)
	return err == nil && bytes.Equal(ours, theirs)
}

// objectSet holds the ACL objects and prepared queries of one cluster. In the list all, each object
// comes after the objects that it links to.
type objectSet struct {
	all      []*object
	byID     map[migration.Object]*object
	byUnique map[migration.Object]*object
}

func (s *objectSet) add(kind migration.Kind, id, name, unique string, write edit) *object {
	o := &object{Kind: kind, ID: id, name: cmp.Or(name, id), unique: unique, write: write}
	s.all = append(s.all, o)
	s.byID[o.Object], s.byUnique[migration.Object{Kind: kind, ID: unique}] = o, o
	return o
}

// conflicting returns the object with another ID that has o's name or secret, or nil.
func (s *objectSet) conflicting(o *object) *object {
	if other := s.byUnique[migration.Object{Kind: o.Kind, ID: o.unique}]; other != nil && other.ID != o.ID {
		return other
	}
	return nil
}

// link records that o depends on the objects in links. It returns the links reduced to their IDs,
// and omits links to objects that no longer exist.
func (s *objectSet) link(o *object, kind migration.Kind, links ...acl.Link) (kept []acl.Link) {
	for _, l := range links {
		if to := s.byID[migration.Object{Kind: kind, ID: l.ID}]; to != nil {
			o.links, o.unsupported = append(o.links, to.Object), cmp.Or(o.unsupported, to.unsupported)
			kept = append(kept, acl.Link{ID: l.ID})
		}
	}
	return kept
}

// newObjectSet normalizes the rows of c in place.
func newObjectSet(c *migration.Contents) *objectSet {
	s := &objectSet{byID: map[migration.Object]*object{}, byUnique: map[migration.Object]*object{}}
	for _, p := range c.Policies {
		p.CreateIndex, p.ModifyIndex = 0, 0
		s.add(migration.Policy, p.ID, p.Name, p.Name, func(b *migration.Import) { b.ACL.Policies = append(b.ACL.Policies, *p) }).global = true
	}
	for _, r := range c.Roles {
		r.CreateIndex, r.ModifyIndex = 0, 0
		o := s.add(migration.Role, r.ID, r.Name, r.Name, func(b *migration.Import) { b.ACL.Roles = append(b.ACL.Roles, *r) })
		o.global, r.Grants.Policies = true, s.link(o, migration.Policy, r.Grants.Policies...)
	}
	methods := map[string]*acl.AuthMethod{}
	for _, m := range c.Methods {
		m.CreateIndex, m.ModifyIndex, methods[m.Name] = 0, 0, m
		o := s.add(migration.AuthMethod, m.Name, m.Name, m.Name, func(b *migration.Import) { b.ACL.Methods = append(b.ACL.Methods, *m) })
		if m.Type != login.TypeJWT && m.Type != login.TypeKubernetes {
			o.unsupported = "Muster does not support auth methods of type " + m.Type
		}
	}
	for _, r := range c.Rules {
		r.CreateIndex, r.ModifyIndex = 0, 0
		o := s.add(migration.BindingRule, r.ID, "", r.ID, func(b *migration.Import) { b.ACL.Rules = append(b.ACL.Rules, *r) })
		s.link(o, migration.AuthMethod, acl.Link{ID: r.AuthMethod})
		if method := methods[r.AuthMethod]; method != nil {
			o.unsupported = cmp.Or(o.unsupported, unusableRule(r, method))
		}
	}
	for _, t := range c.Tokens {
		t.CreateIndex, t.ModifyIndex = 0, 0
		o := s.add(migration.Token, t.Accessor, "", string(t.Secret), func(b *migration.Import) { b.ACL.Tokens = append(b.ACL.Tokens, *t) })
		o.global = !t.Local
		t.Grants.Policies, t.Roles = s.link(o, migration.Policy, t.Grants.Policies...), s.link(o, migration.Role, t.Roles...)
		s.link(o, migration.AuthMethod, acl.Link{ID: t.AuthMethod})
	}
	for _, q := range c.Queries {
		q.CreateIndex, q.ModifyIndex = 0, 0
		unique := q.ID
		if q.Named() {
			unique = strings.ToLower(q.Name)
		}
		o := s.add(migration.Query, q.ID, q.Name, unique, func(b *migration.Import) { b.Queries = append(b.Queries, *q) })
		if q.Session != "" {
			o.unsupported = "it is bound to a session"
		}
	}
	return s
}

// unusableRule returns the reason why a binding rule cannot be evaluated with its auth method, or
// "" if there is none. Consul stores such rules, but in Muster the rule would deny every login
// through that method.
func unusableRule(r *acl.BindingRule, method *acl.AuthMethod) string {
	if (&acl.SetAuthMethod{Method: *method}).Validate() != nil { // the problem is reported for the auth method instead
		return ""
	}
	if err := r.Fits(method); err != nil {
		return fmt.Sprintf("it cannot be evaluated: %v; correct it in Consul to have it copied", err)
	}
	return ""
}

// objectDiff compares the objects of both sides.
type objectDiff struct {
	*plan
	from, to *objectSet
	// imported holds the objects that Muster has marked as imported from Consul. missing holds the
	// Consul objects that Muster will still lack after this pass.
	imported, missing map[migration.Object]bool
}

// compareObjects plans the writes for ACL objects and prepared queries. It deletes tokens first and
// other objects last, so that no token ever outlives a policy that denies it access.
func (p *pass) compareObjects() {
	d := objectDiff{&p.plan, newObjectSet(&p.source.Contents), newObjectSet(&p.target.Contents), map[migration.Object]bool{}, map[migration.Object]bool{}}
	for _, id := range p.target.Imported {
		d.imported[id] = true
		if id.Kind == migration.Token {
			d.deleteIfGone(id)
		}
	}
	if p.secondary && p.source.acls {
		p.report(skip, "acl", "global", "policies, roles and global tokens are replicated from the primary datacenter")
	}
	for _, o := range d.from.all {
		switch {
		case o.builtIn() || (o.global && p.secondary):
			d.missing[o.Object] = d.to.byID[o.Object] == nil
		case o.unsupported != "":
			p.report(skip, string(o.Kind), o.name, o.unsupported)
		default:
			d.copy(o)
		}
	}
	for _, id := range slices.Backward(p.target.Imported) {
		if id.Kind != migration.Token {
			d.deleteIfGone(id)
		}
	}
}

func (d *objectDiff) copy(o *object) {
	old := d.to.byID[o.Object]
	if old != nil && d.imported[o.Object] && o.equal(old) {
		return
	}
	if reason := d.obstacle(o, old); reason != "" {
		d.missing[o.Object] = old == nil || !d.imported[o.Object]
		d.reject(string(o.Kind), o.name, reason)
		return
	}
	note := ""
	if other := d.to.conflicting(o); other != nil && o.Kind == migration.Token {
		note = "replaces the token " + other.ID + ", which has the same secret"
	}
	d.report(createOrUpdate(old != nil), string(o.Kind), o.name, note)
	d.edits = append(d.edits, o.write)
}

// obstacle returns the reason why o cannot be imported, or "" if it can. old is Muster's object
// with the same ID, or nil.
func (d *objectDiff) obstacle(o, old *object) string {
	own := func(o *object) bool { return o != nil && !d.imported[o.Object] }
	switch isToken := o.Kind == migration.Token; {
	case isToken && own(old) && old.unique != o.unique:
		return "Muster has its own token with this accessor"
	case !isToken && (own(old) || own(d.to.conflicting(o))):
		return fmt.Sprintf("Muster has its own %s with this name or ID", o.Kind)
	}
	for _, id := range o.links {
		if d.missing[id] {
			return fmt.Sprintf("it needs the %s %s, which has not been copied", id.Kind, d.from.byID[id].name)
		}
	}
	if err := o.write.check(); err != nil {
		return err.Error()
	}
	return ""
}

// deleteIfGone plans the deletion of an imported object that Consul no longer has, or that has
// become unsupported. If the object is a token that has already expired or been replaced in Muster,
// the deletion removes only its "imported" marker.
func (d *objectDiff) deleteIfGone(id migration.Object) {
	if o := d.from.byID[id]; o != nil && o.unsupported == "" {
		return
	}
	if old := d.to.byID[id]; old != nil {
		if id.Kind == migration.Token && d.from.conflicting(old) != nil {
			return // importing the token with the same secret replaces this one
		}
		d.report(remove, string(id.Kind), old.name, "")
	}
	d.edits = append(d.edits, func(b *migration.Import) {
		list := map[migration.Kind]*[]string{
			migration.Policy: &b.ACL.DeletePolicies, migration.Role: &b.ACL.DeleteRoles, migration.Token: &b.ACL.DeleteTokens,
			migration.AuthMethod: &b.ACL.DeleteMethods, migration.BindingRule: &b.ACL.DeleteRules, migration.Query: &b.DeleteQueries,
		}[id.Kind]
		*list = append(*list, id.ID)
	})
}

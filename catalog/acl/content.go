package acl

import (
	"bytes"
	"encoding/binary"
	"strconv"
)

// content is an unambiguous encoding of an ACL object. It omits the Raft indexes and the names in
// links, because those can differ between datacenters' copies of the same object. It is used to
// compare, hash and measure objects, and is never stored.
type content struct {
	bytes []byte
	// size is an upper bound on the object's size in a log entry.
	size int
}

// object is an ACL object that an [Import] can contain.
type object interface{ encode(*content) }

func contentOf(o object) *content {
	c := &content{size: 2 * fieldOverhead} // room for CreateIndex and ModifyIndex
	o.encode(c)
	return c
}

func same(a, b object) bool { return bytes.Equal(contentOf(a).bytes, contentOf(b).bytes) }

func rowSize[Row object](row Row) int { return contentOf(row).size }

// Same reports whether two policies are equal apart from their indexes.
func (p *Policy) Same(o *Policy) bool { return same(p, o) }

// Same reports whether two roles are equal apart from their indexes and link names.
func (r *Role) Same(o *Role) bool { return same(r, o) }

// Same reports whether two tokens are equal apart from their indexes and link names.
func (t *Token) Same(o *Token) bool { return same(t, o) }

func (c *content) number(n int64) {
	c.bytes = binary.AppendVarint(c.bytes, n)
	c.size += fieldOverhead
}

func (c *content) strings(values ...string) {
	c.number(int64(len(values)))
	for _, s := range values {
		c.number(int64(len(s)))
		c.bytes = append(c.bytes, s...)
		c.size += len(s)
	}
}

func (c *content) links(links []Link) {
	c.number(int64(len(links)))
	for _, l := range links {
		c.strings(l.ID)
		c.size += len(l.Name)
	}
}

func (g *Grants) encode(c *content) {
	c.links(g.Policies)
	c.number(int64(len(g.ServiceIdentities)))
	for _, s := range g.ServiceIdentities {
		c.strings(s.Service)
		c.strings(s.Datacenters...)
	}
	c.number(int64(len(g.NodeIdentities)))
	for _, n := range g.NodeIdentities {
		c.strings(n.Node, n.Datacenter)
	}
	c.number(int64(len(g.TemplatedPolicies)))
	for _, p := range g.TemplatedPolicies {
		c.strings(p.Template, p.Name)
		c.strings(p.Datacenters...)
	}
}

func (p *Policy) encode(c *content) {
	c.strings(p.ID, p.Name, p.Description, p.Rules)
	c.strings(p.Datacenters...)
}

func (r *Role) encode(c *content) {
	c.strings(r.ID, r.Name, r.Description)
	r.Grants.encode(c)
}

func (t *Token) encode(c *content) {
	c.strings(t.Accessor, string(t.Secret), t.Description, t.AuthMethod, strconv.FormatBool(t.Local))
	c.number(t.CreatedAt)
	c.number(t.ExpiresAt)
	c.links(t.Roles)
	t.Grants.encode(c)
}

func (m *AuthMethod) encode(c *content) {
	c.strings(m.Name, m.Type, m.DisplayName, m.Description, m.Locality, m.Config)
	c.number(m.MaxTokenTTL)
}

func (r *BindingRule) encode(c *content) {
	c.strings(r.ID, r.Description, r.AuthMethod, r.Selector, r.BindType, r.BindName, r.BindVar)
}

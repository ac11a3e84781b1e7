package enforce

import (
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/znode"
)

// Znodes applies a token's znode rules to the requests of ZooKeeper clients. The ACLs of the
// znodes themselves are checked separately.
type Znodes struct {
	authorizer *acl.Authorizer
	token      string
}

// Znodes resolves a token in v.
func (r *Enforcer) Znodes(v *state.View, token string) (Znodes, error) {
	authorizer, err := r.Authorizer(v, token)
	return Znodes{authorizer, token}, err
}

// Token returns the token's secret.
func (z Znodes) Token() string { return z.token }

// Management reports whether the token overrides the ACLs of znodes.
func (z Znodes) Management() bool { return z.authorizer.Management() }

// CheckRead authorizes reading a node's data, ACL or list of children.
func (z Znodes) CheckRead(path string) error {
	if path == znode.ConfigPath {
		return nil // the Curator client reads this znode on every connection
	}
	return z.authorizer.Check(acl.Znode, path, acl.Read)
}

// CheckExists authorizes reading a node's metadata. That includes the ancestors of readable
// paths, which clients probe before they create a node.
func (z Znodes) CheckExists(path string) error {
	err := z.CheckRead(path)
	if err != nil && z.authorizer.AllowsAnyBelow(acl.Znode, strings.TrimSuffix(path, "/")+"/", acl.Read) {
		return nil
	}
	return err
}

// CheckOp authorizes one operation of a ZooKeeper write request.
func (z Znodes) CheckOp(op *znode.Op) error {
	switch {
	case op.Verb == znode.Fail:
		return nil
	case op.Verb == znode.Check:
		return z.CheckRead(op.Path)
	case op.Verb != znode.Create || !op.Sequential:
		return z.authorizer.Check(acl.Znode, op.Path, acl.Write)
	}
	// The path of a sequential znode gets a numeric suffix that is not known yet, so check every
	// prefix that the final path can have. A zero-padded 32-bit number begins with one of these
	// characters.
	for _, first := range "012-" {
		if err := z.authorizer.CheckBelow(acl.Znode, op.Path+string(first), acl.Write); err != nil {
			return err
		}
	}
	return nil
}

// writeZnodes authorizes a ZooKeeper write on the leader. The server that the client is connected
// to has already made the same checks, so they fail only if that server's copy of the token was out
// of date.
func (a *writer) writeZnodes(c *znode.Write) error {
	z := Znodes{authorizer: a.Authorizer}
	for _, b := range c.Batches {
		if b.Caller.Management && !z.Management() {
			return &mvcc.Error{Code: mvcc.Denied, Text: "Permission denied: only a management token overrides znode ACLs"}
		}
		for _, r := range b.Requests {
			for i := range r {
				if err := z.CheckOp(&r[i]); err != nil {
					return err
				}
				a.granted = a.granted || (r[i].Verb != znode.Check && r[i].Verb != znode.Fail)
			}
		}
	}
	return nil
}

// znode authorizes a query for one znode. It returns a copy of the query whose Management field
// reflects the caller's token, so that a client cannot set that field itself.
func (a reader) znode(q *znode.Get) (*znode.Get, filter, error) {
	z := Znodes{authorizer: a.Authorizer}
	whole := func(value any) (any, bool) { return value, false }
	return &znode.Get{Path: q.Path, Management: z.Management()}, whole, z.CheckRead(q.Path)
}

// znodeChildren authorizes a listing. It hides the children whose metadata the caller may not read.
func (a reader) znodeChildren(q *znode.Children) (*znode.Children, filter, error) {
	parent, _, err := a.znode(&q.Parent)
	hidden := func(c znode.Child) bool { return Znodes{authorizer: a.Authorizer}.CheckExists(c.Path) != nil }
	return &znode.Children{Parent: *parent, After: q.After, Limit: q.Limit}, func(value any) (any, bool) {
		page := value.(*znode.ChildPage)
		if page == nil {
			return page, false
		}
		shown := slices.DeleteFunc(slices.Clone(page.Children), hidden)
		return &znode.ChildPage{Children: shown, Next: page.Next}, len(shown) < len(page.Children)
	}, err
}

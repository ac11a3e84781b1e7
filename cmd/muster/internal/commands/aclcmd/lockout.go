package aclcmd

import (
	"context"
	"slices"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog/acl"
)

// lockoutWarning returns a warning if updating or deleting an object would take acl:write from the
// caller's own token. For an update, object is the new version. Lookup errors are ignored.
func lockoutWarning(client *api.Client, object any, deleted bool) string {
	ctx, cancel := context.WithTimeout(context.Background(), lockoutTimeout)
	defer cancel()
	p := &preview{api: client.ACL(), q: (&api.QueryOptions{}).WithContext(ctx), deleted: deleted}
	self, _, err := p.api.TokenReadSelf(p.q)
	if err != nil || p.tokenAccess(self) != acl.Write {
		return ""
	}
	p.changed = object
	if p.tokenAccess(self) == acl.Write || p.failed {
		return ""
	}
	return `this change takes acl = "write" from the token that you are using. Undoing it will require another management token.`
}

// governsACLs reports whether a policy's rules grant or deny access to the resource "acl".
func governsACLs(text string) bool {
	rules, _ := acl.Parse(text) // [lockoutWarning] gives no warning for invalid rules either
	return slices.ContainsFunc(rules, func(r acl.Rule) bool { return r.Resource == acl.ACL })
}

// preview computes which access a token would have to the resource "acl" after an ACL object is
// updated or deleted. It examines only policies, because identities cannot grant that access.
type preview struct {
	api     *api.ACL
	q       *api.QueryOptions
	changed any
	deleted bool
	failed  bool // a lookup failed, so the result is unknown
}

func (p *preview) tokenAccess(token *api.ACLToken) (access acl.Access) {
	if method, ok := p.changed.(*api.ACLAuthMethod); ok && method.Name == token.AuthMethod {
		return 0 // deleting an auth method also deletes its tokens
	}
	if next, ok := p.changed.(*api.ACLToken); ok && next.AccessorID == token.AccessorID {
		token = next
	}
	links := slices.Clone(token.Policies)
	for _, link := range token.Roles {
		links = append(links, resolveLink(p, link, p.api.RoleRead, p.api.RoleReadByName).Policies...)
	}
	for _, link := range links {
		rules, err := acl.Parse(resolveLink(p, link, p.api.PolicyRead, p.api.PolicyReadByName).Rules)
		p.failed = p.failed || err != nil
		for _, rule := range rules {
			if rule.Resource == acl.ACL {
				access = max(access, rule.Access)
			}
		}
	}
	return access
}

// resolveLink returns the role or policy that link refers to, as it would be after the previewed
// change. It returns an empty object if the change deletes the object, or if the lookup fails.
func resolveLink[T any](p *preview, link *api.ACLLink, byID, byName func(string, *api.QueryOptions) (*T, *api.QueryMeta, error)) *T {
	if next, ok := p.changed.(*T); ok && linkID(next) == link.ID {
		if p.deleted {
			return new(T)
		}
		return next
	}
	read, key := byID, link.ID
	if key == "" {
		read, key = byName, link.Name
	}
	found, _, err := read(key, p.q)
	if err != nil || found == nil {
		p.failed = true
		return new(T)
	}
	return found
}

func linkID(object any) string {
	if role, ok := object.(*api.ACLRole); ok {
		return role.ID
	}
	return object.(*api.ACLPolicy).ID
}

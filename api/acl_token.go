package api

import (
	"cmp"
	"net/http"
	"strings"
	"time"
	"uuid"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// missingToken returns the error for a token that does not exist. Clients expect status 403 here,
// although a missing policy or role is a 404.
func missingToken() error {
	return refuse(http.StatusForbidden, "token does not exist: ACL not found")
}

func listTokens(c *call) (any, error) {
	q := &acl.Tokens{Policy: c.value("policy"), Role: c.value("role"), Service: c.value("servicename"), AuthMethod: c.value("authmethod")}
	filters := 0
	for _, by := range []string{q.Policy, q.Role, q.Service, q.AuthMethod} {
		if by != "" {
			filters++
		}
	}
	if filters > 1 {
		return nil, refuse(http.StatusInternalServerError, "can only filter by one of policy, role, serviceName, or methodName at a time")
	}
	return serveList(c, q, newToken)
}

func readToken(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingAccessor)
	}
	if stored, _ := acl.SplitAccessor(c.id()); !acl.IsUUID(stored) {
		return nil, refuse(http.StatusInternalServerError, "Invalid AccessorID %q: it is not a UUID", c.rest)
	}
	q := &acl.TokenQuery{Accessor: c.id()}
	if c.has("expanded") {
		return readExpanded(c, q)
	}
	return serveOne(c, q, newToken, missingToken())
}

// readOwnToken returns the request's own token. That requires no permission.
func readOwnToken(c *call) (any, error) {
	secret := acl.Secret(c.token())
	if secret == "" {
		return nil, missingToken()
	}
	return serveOne(c, &acl.TokenQuery{Secret: secret}, newToken, missingToken())
}

func createToken(c *call) (any, error) {
	body, err := c.decodeToken()
	if err != nil {
		return nil, err
	}
	now := time.Now()
	stored := body.token()
	stored.CreatedAt = now.UnixNano()
	if stored.Accessor == "" {
		stored.Accessor = uuid.NewV4().String()
	}
	stored.Secret, err = newSecret(body.SecretID)
	if err != nil {
		return nil, err
	}
	switch life := time.Duration(body.ExpirationTTL); {
	case life < 0:
		return nil, badRequestAs500("Token Expiration TTL '%s' should be > 0", life)
	case life > 0 && stored.ExpiresAt != 0:
		return nil, badRequestAs500("Token Expiration TTL and Expiration Time cannot both be set")
	case life > 0:
		stored.ExpiresAt = now.Add(life).UnixNano()
	}
	return c.setToken(stored, true)
}

func changeToken(c *call) (any, error) {
	if accessor, clones := strings.CutSuffix(c.rest, "/clone"); clones {
		c.rest = accessor
		return cloneToken(c)
	}
	if err := c.checkStoredToken(); err != nil {
		return nil, err
	}
	body, err := c.decodeToken()
	if err != nil {
		return nil, err
	}
	if err := c.sameID(body.AccessorID, "Token Accessor ID"); err != nil {
		return nil, err
	}
	if body.ExpirationTTL != 0 {
		return nil, badRequestAs500("Cannot change expiration time of %s", c.id())
	}
	stored := body.token()
	stored.Accessor = c.id()
	return c.setToken(stored, false)
}

// cloneToken creates a token that has the same permissions as an existing token, but a new accessor
// ID and secret.
func cloneToken(c *call) (any, error) {
	if err := c.checkStoredToken(); err != nil { // the clone of a node token would be a join token
		return nil, err
	}
	var body struct{ Description string }
	if err := c.decodeAs(textTokenDecodeFailed, &body); err != nil {
		return nil, hintTenancy(err)
	}
	source, _, err := read[*acl.Token](c, mvcc.ReadOptions{Token: c.token(), Datacenter: c.datacenter()}, &acl.TokenQuery{Accessor: c.id()})
	if err != nil && mvcc.CodeOf(err) == mvcc.Denied {
		// The denial names the permission to read the source token. Report acl:write instead,
		// because cloning requires that permission.
		if caller, failed := c.caller(); failed == nil {
			err = cmp.Or(caller.Check(acl.ACL, "", acl.Write), err)
		}
	}
	switch {
	case err != nil:
		return nil, err
	case source == nil:
		return nil, missingToken()
	case source.AuthMethod != "":
		return nil, badRequestAs500("Cannot clone a token created from an auth method")
	}
	clone := *source
	clone.Accessor, clone.Secret, clone.CreatedAt = uuid.NewV4().String(), acl.Secret(uuid.NewV4().String()), time.Now().UnixNano()
	clone.Description = cmp.Or(body.Description, source.Description)
	return c.setToken(&clone, true)
}

func deleteToken(c *call) (any, error) {
	if err := c.checkStoredToken(); err != nil {
		return nil, err
	}
	return c.deleteRow(&acl.DeleteToken{Accessor: c.id()})
}

// checkStoredToken returns an error if the path lacks an accessor ID, or names a node token.
func (c *call) checkStoredToken() error {
	if c.rest == "" {
		return badRequest(textMissingAccessor)
	}
	if join, node := acl.SplitAccessor(c.id()); node != "" && acl.IsUUID(join) {
		return badRequest(`A node token cannot be changed, cloned or deleted, because it is derived from the join token %s. `+
			`To end the writes of this host, add node %q { policy = "read" } to the policy of the join token`, join, node)
	}
	return nil
}

func (c *call) decodeToken() (*token, error) {
	var body token
	return &body, hintTenancy(c.decodeAs(textTokenDecodeFailed, &body))
}

// token converts a request body to the token that is to be stored.
func (t *token) token() *acl.Token {
	out := &acl.Token{Accessor: strings.ToLower(t.AccessorID), Secret: acl.Secret(t.SecretID), Description: t.Description,
		Grants: t.grants.grants(), Roles: links(t.Roles), Local: t.Local, AuthMethod: t.AuthMethod}
	if t.ExpirationTime != nil && !t.ExpirationTime.IsZero() {
		out.ExpiresAt = t.ExpirationTime.UnixNano()
	}
	return out
}

func (c *call) setToken(t *acl.Token, create bool) (any, error) {
	if err := respellLinks(c, t.Grants.Policies, t.Roles); err != nil {
		return nil, err
	}
	written, err := c.writeRow(&acl.SetToken{Token: *t, Create: create})
	if err != nil {
		return nil, err
	}
	return newToken(written.Token), nil
}

// expandedToken is the JSON form of a token together with the policies and roles that it refers to.
type expandedToken struct {
	ExpandedPolicies []*policy
	ExpandedRoles    []*role

	NamespaceDefaultPolicyIDs []string
	NamespaceDefaultRoleIDs   []string

	AgentACLDefaultPolicy string
	AgentACLDownPolicy    string
	ResolvedByAgent       string
	*token
}

// readExpanded returns a token together with the policies and roles that it refers to. The response
// also has the agent's default policy and down policy.
func readExpanded(c *call, q *acl.TokenQuery) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	found, meta, err := read[*acl.Token](c, o, q)
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, false)
	if found == nil {
		return nil, missingToken()
	}
	out := &expandedToken{AgentACLDefaultPolicy: c.h.defaultPolicy(), AgentACLDownPolicy: c.h.Config.ACLDownPolicy,
		ResolvedByAgent: c.h.Config.NodeName, token: newToken(found)}
	o.Index, o.Wait = 0, 0
	policies := found.Grants.Policies
	for _, l := range found.Roles {
		r, _, err := read[*acl.Role](c, o, &acl.RoleQuery{ID: l.ID})
		if err != nil {
			return nil, err
		}
		if r != nil { // nil if the role was deleted after the token was read
			out.ExpandedRoles = append(out.ExpandedRoles, newRole(r))
			policies = append(policies[:len(policies):len(policies)], r.Grants.Policies...)
		}
	}
	shown := map[string]bool{}
	for _, l := range policies {
		if shown[l.ID] {
			continue
		}
		shown[l.ID] = true
		p, _, err := read[*acl.Policy](c, o, &acl.PolicyQuery{ID: l.ID})
		if err != nil {
			return nil, err
		}
		if p != nil {
			out.ExpandedPolicies = append(out.ExpandedPolicies, newPolicy(p))
		}
	}
	return out, nil
}

package migratecmd

import (
	"context"
	"encoding/json/jsontext"
	"net/url"
	"strings"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/prepared"
)

// These types are Consul's JSON formats for the objects whose fields differ from Muster's stored
// rows.
type (
	consulGrants struct {
		Policies          []acl.Link
		ServiceIdentities []struct {
			ServiceName string
			Datacenters []string
		}
		NodeIdentities    []struct{ NodeName, Datacenter string }
		TemplatedPolicies []struct {
			TemplateName      string
			TemplateVariables consulVariables
			Datacenters       []string
		}
	}
	consulVariables struct {
		Name string `json:",case:ignore"`
	}
	consulToken struct {
		consulGrants
		AccessorID, Description, AuthMethod string
		SecretID                            acl.Secret
		Roles                               []acl.Link
		Local                               bool
		CreateTime, ExpirationTime          time.Time
	}
	consulRole struct {
		consulGrants
		ID, Name, Description string
	}
	consulMethod struct {
		Name, Type, DisplayName, Description, TokenLocality string
		MaxTokenTTL                                         time.Duration
		Config                                              jsontext.Value
	}
	consulRule struct {
		acl.BindingRule
		BindVars consulVariables
	}
	consulQuery struct {
		prepared.Query
		DNS struct{ TTL string }
	}
)

func (g *consulGrants) grants() acl.Grants {
	out := acl.Grants{Policies: g.Policies}
	for _, s := range g.ServiceIdentities {
		out.ServiceIdentities = append(out.ServiceIdentities, acl.ServiceIdentity{Service: s.ServiceName, Datacenters: s.Datacenters})
	}
	for _, n := range g.NodeIdentities {
		out.NodeIdentities = append(out.NodeIdentities, acl.NodeIdentity{Node: n.NodeName, Datacenter: n.Datacenter})
	}
	for _, t := range g.TemplatedPolicies {
		out.TemplatedPolicies = append(out.TemplatedPolicies, acl.TemplatedPolicy{Template: t.TemplateName, Name: t.TemplateVariables.Name, Datacenters: t.Datacenters})
	}
	return out
}

// readObjects reads Consul's ACL objects and prepared queries. Each kind is read before the kinds
// that it refers to, so a reference to a missing object means that the object was deleted.
func (s *side) readObjects(ctx context.Context) error {
	var err error
	if s.acls {
		s.storesACLs, err = s.client.storesACLs(ctx)
		if err != nil {
			return err
		}
	}
	if s.storesACLs {
		for _, read := range []func(context.Context) error{s.readTokens, s.readRules, s.readMethods, s.readRoles, s.readPolicies} {
			if err := read(ctx); err != nil {
				return err
			}
		}
	}
	var queries []consulQuery
	if err := s.list(ctx, routeQueries, &queries); err != nil {
		return err
	}
	for _, q := range queries {
		if q.Token == acl.HiddenSecret {
			return s.client.permissionError("the tokens of prepared queries are hidden")
		}
		q.TTL = q.DNS.TTL
		s.Queries = append(s.Queries, &q.Query)
	}
	return nil
}

// storesACLs reports whether the datacenter stores its own ACL objects. A secondary datacenter
// without token replication does not, and lists the primary's tokens instead.
func (c *client) storesACLs(ctx context.Context) (bool, error) {
	_, err := c.get(ctx, routeMethods, nil)
	if statusOf(err) != 0 && strings.Contains(err.Error(), "Token replication is required") {
		return false, nil
	}
	return true, err
}

func (s *side) readTokens(ctx context.Context) error {
	var tokens []consulToken
	if err := s.list(ctx, routeTokens, &tokens); err != nil {
		return err
	}
	err := inParallel(ctx, len(tokens), func(ctx context.Context, i int) (err error) {
		if t := &tokens[i]; t.SecretID == "" { // older versions omit secrets from the list
			_, err = s.client.get(ctx, "acl/token/"+url.PathEscape(t.AccessorID), t)
		}
		return err
	})
	for _, t := range tokens {
		if t.SecretID == acl.HiddenSecret {
			return s.client.permissionError("the secrets of tokens are hidden")
		}
		row := &acl.Token{Accessor: strings.ToLower(t.AccessorID), Secret: t.SecretID, Description: t.Description, Grants: t.grants(), Roles: t.Roles,
			Local: t.Local, AuthMethod: t.AuthMethod, CreatedAt: unixNano(t.CreateTime), ExpiresAt: unixNano(t.ExpirationTime)}
		if !row.Expired(time.Now().UnixNano()) {
			s.Tokens = append(s.Tokens, row)
		}
	}
	return err
}

// unixNano maps the zero time to zero, and saturates where [time.Time.UnixNano] would overflow.
func unixNano(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return int64(t.Sub(time.Unix(0, 0)))
}

func (s *side) readRules(ctx context.Context) error {
	var rules []consulRule
	err := s.list(ctx, routeRules, &rules)
	for _, r := range rules {
		r.BindVar = r.BindVars.Name
		s.Rules = append(s.Rules, &r.BindingRule)
	}
	return err
}

func (s *side) readMethods(ctx context.Context) error {
	var methods []consulMethod
	if err := s.list(ctx, routeMethods, &methods); err != nil {
		return err
	}
	s.Methods = make([]*acl.AuthMethod, len(methods))
	return inParallel(ctx, len(methods), func(ctx context.Context, i int) error {
		m := &methods[i]
		if _, err := s.client.get(ctx, "acl/auth-method/"+url.PathEscape(m.Name), m); err != nil {
			return err
		}
		_ = m.Config.Format() // fails only for a missing Config, which validation reports
		if strings.Contains(string(m.Config), `"`+string(acl.HiddenSecret)+`"`) {
			return s.client.permissionError("the credentials of auth methods are hidden")
		}
		s.Methods[i] = &acl.AuthMethod{Name: m.Name, Type: m.Type, DisplayName: m.DisplayName, Description: m.Description,
			MaxTokenTTL: int64(m.MaxTokenTTL), Locality: m.TokenLocality, Config: string(m.Config)}
		return nil
	})
}

func (s *side) readRoles(ctx context.Context) error {
	var roles []consulRole
	err := s.list(ctx, routeRoles, &roles)
	for _, r := range roles {
		s.Roles = append(s.Roles, &acl.Role{ID: r.ID, Name: r.Name, Description: r.Description, Grants: r.grants()})
	}
	return err
}

func (s *side) readPolicies(ctx context.Context) error {
	var policies []acl.Policy
	if err := s.list(ctx, routePolicies, &policies); err != nil {
		return err
	}
	s.Policies = make([]*acl.Policy, len(policies))
	return inParallel(ctx, len(policies), func(ctx context.Context, i int) error {
		s.Policies[i] = new(acl.Policy)
		_, err := s.client.get(ctx, "acl/policy/"+url.PathEscape(policies[i].ID), s.Policies[i])
		return err
	})
}

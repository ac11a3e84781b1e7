package api

import (
	"strings"

	"github.com/muster-sd/muster/catalog/acl"
)

// explanation is the response of /v1/acl/explain. It says whether a token has a permission, and
// which rule decides that.
type explanation struct {
	Allowed  bool
	Access   string
	Resource string
	Name     *string `json:",omitempty"`
	// Token is the accessor ID of the token.
	Token string
	// Default is the policy that applies if no rule matches: "allow" or "deny".
	Default string
	// By is the rule that decided the result, or null if no rule matched.
	By *explainedRule
}

type explainedRule struct{ Policy, Role, Rule string }

// decidingRule returns the rule that decided d, or nil if no rule matched.
func decidingRule(d acl.Decision) *explainedRule {
	if d.Rule == nil {
		return nil
	}
	return &explainedRule{d.Grant.Policy, d.Grant.Role, d.Rule.String()}
}

// explainAccess reports whether a token has a permission, and which rule decides that. It explains
// the request's own token, unless the accessor parameter names another token.
func explainAccess(c *call) (any, error) {
	r, known := acl.ResourceNamed(c.value("resource"))
	if !known {
		return nil, badRequest("Invalid value for resource: %q. It must be one of %s", c.value("resource"), strings.Join(acl.ResourceNames(), ", "))
	}
	access, known := acl.AccessNamed(r, c.value("access"))
	if !known || access == acl.Deny {
		return nil, badRequest("Invalid value for access: %q. It must be read or write, or list for keys", c.value("access"))
	}
	out := explanation{Access: access.String(), Resource: r.String(), Default: c.h.defaultPolicy()}
	name := c.value("name")
	switch {
	case r.Named() && !c.has("name"):
		return nil, badRequest("Missing value for name: rules for %s require a name", r)
	case r.Named():
		out.Name = &name
	case name != "":
		return nil, badRequest("Invalid value for name: %q. Rules for %s have no names", name, r)
	}
	if r == acl.ACL {
		out.Default = "deny" // the default policy never grants access to ACLs
	}
	a, err := c.callerToExplain()
	if err != nil {
		return nil, err
	}
	d := a.Decide(r, name, access)
	out.Allowed, out.Token, out.By = d.Allowed, a.Accessor, decidingRule(d)
	return out, nil
}

// callerToExplain resolves the token that the accessor parameter names, or the request's own token
// if the parameter is absent. Explaining another token requires acl:read.
func (c *call) callerToExplain() (*acl.Authorizer, error) {
	self, err := c.caller()
	accessor := strings.ToLower(c.value("accessor"))
	if err != nil || accessor == "" || accessor == self.Accessor {
		return self, err
	}
	if err := self.Check(acl.ACL, "", acl.Read); err != nil {
		return nil, err
	}
	return c.h.Access.AuthorizerOf(c.r.Context(), c.token(), accessor)
}

// authorize checks a list of permissions against the request's token. It returns the same list with
// the Allow field of each element filled in. With the explain parameter, each element also names
// the rule that decided it.
func authorize(c *call) (any, error) {
	type question struct {
		Resource, Segment, Access string
		Allow                     bool
	}
	type answer struct {
		question
		By *explainedRule `json:",omitempty"`
	}
	explain, err := c.boolean("explain")
	if err != nil {
		return nil, err
	}
	var body []question
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	if len(body) > maxAuthorized {
		return nil, badRequest("Refusing to process more than %d authorizations at once, found %d", maxAuthorized, len(body))
	}
	a, err := c.caller()
	if err != nil {
		return nil, err
	}
	answers := make([]answer, len(body))
	for i, q := range body {
		r, known := acl.ResourceNamed(q.Resource)
		access, sensible := acl.AccessNamed(r, q.Access)
		if !known || !sensible || access == acl.Deny {
			return nil, badRequest("Invalid authorization request %d: unknown access %q for resource %q", i, q.Access, q.Resource)
		}
		d := a.Decide(r, q.Segment, access)
		q.Allow = d.Allowed
		answers[i].question = q
		if explain {
			answers[i].By = decidingRule(d)
		}
	}
	return answers, nil
}

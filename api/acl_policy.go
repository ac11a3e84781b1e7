package api

import (
	"net/http"
	"strings"
	"uuid"

	"github.com/muster-sd/muster/catalog/acl"
)

func listPolicies(c *call) (any, error) { return serveList(c, &acl.Policies{}, newListedPolicy) }

func readPolicy(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest("Missing policy ID")
	}
	return onePolicy(c, &acl.PolicyQuery{ID: c.id()})
}

func readPolicyByName(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest("Missing policy Name")
	}
	return onePolicy(c, &acl.PolicyQuery{Name: c.rest})
}

func onePolicy(c *call, q *acl.PolicyQuery) (any, error) {
	show := func(p *acl.Policy) *policy { return policyWithWarnings(c, p) }
	return serveOne(c, q, show, refuse(http.StatusNotFound, "Requested policy does not exist: ACL not found"))
}

func createPolicy(c *call) (any, error) {
	body, err := c.decodePolicy()
	if err != nil {
		return nil, err
	}
	if body.ID != "" {
		return nil, badRequest("Cannot specify the ID when creating a new policy")
	}
	return c.setPolicy(body, uuid.NewV4().String(), true)
}

func updatePolicy(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest("Missing policy ID")
	}
	body, err := c.decodePolicy()
	if err != nil {
		return nil, err
	}
	if err := c.sameID(body.ID, "Policy ID"); err != nil {
		return nil, err
	}
	return c.setPolicy(body, c.id(), false)
}

func (c *call) decodePolicy() (*policy, error) {
	var body policy
	return &body, hintTenancy(c.decodeAs("Policy decoding failed: ", &body))
}

func (c *call) setPolicy(p *policy, id string, create bool) (any, error) {
	if c.enabled("strict") {
		if err := refuseIgnoredRules(p.Rules); err != nil {
			return nil, err
		}
	}
	written, err := c.writeRow(&acl.SetPolicy{Create: create,
		Policy: acl.Policy{ID: id, Name: p.Name, Description: p.Description, Rules: p.Rules, Datacenters: p.Datacenters}})
	if err != nil {
		return nil, err
	}
	return policyWithWarnings(c, written.Policy), nil
}

// refuseIgnoredRules returns an error if rules is invalid, or has a part that would have no effect.
func refuseIgnoredRules(rules string) error {
	if _, err := acl.Parse(rules); err != nil {
		return err
	}
	if warnings := acl.Warnings(rules); len(warnings) > 0 {
		return badRequest("The policy was not saved, because parts of it would have no effect. Correct or remove them:\n%s", strings.Join(warnings, "\n"))
	}
	return nil
}

func policyWithWarnings(c *call, p *acl.Policy) *policy {
	reportACLWarnings(c, "policy", p.Name, acl.Warnings(p.Rules))
	return newPolicy(p)
}

func deletePolicy(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest("Missing policy ID")
	}
	return c.deleteRow(&acl.DeletePolicy{ID: c.id()})
}

package api

import (
	"net/http"
	"uuid"

	"github.com/muster-sd/muster/catalog/acl"
)

// bindingRule is the JSON form of an ACL binding rule, in both requests and responses.
type bindingRule struct {
	ID          string
	Description string
	AuthMethod  string
	Selector    string
	BindType    string
	BindName    string
	BindVars    *templateVariables `json:",omitempty"`
	CreateIndex uint64
	ModifyIndex uint64
}

func newBindingRule(r *acl.BindingRule) *bindingRule {
	out := &bindingRule{ID: r.ID, Description: r.Description, AuthMethod: r.AuthMethod, Selector: r.Selector,
		BindType: r.BindType, BindName: r.BindName, CreateIndex: r.CreateIndex, ModifyIndex: r.ModifyIndex}
	if r.BindVar != "" {
		out.BindVars = &templateVariables{r.BindVar}
	}
	return out
}

func listBindingRules(c *call) (any, error) {
	return serveList(c, &acl.BindingRules{AuthMethod: c.value("authmethod")}, newBindingRule)
}

func readBindingRule(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingRule)
	}
	return serveOne(c, &acl.BindingRuleQuery{ID: c.id()}, newBindingRule, refuse(http.StatusNotFound, "Requested binding rule does not exist: ACL not found"))
}

func createBindingRule(c *call) (any, error) {
	body, err := c.decodeRule()
	if err != nil {
		return nil, err
	}
	if body.ID != "" {
		return nil, badRequest("Cannot specify the ID when creating a new binding rule")
	}
	return c.setRule(body, uuid.NewV4().String(), true)
}

func updateBindingRule(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingRule)
	}
	body, err := c.decodeRule()
	if err != nil {
		return nil, err
	}
	if err := c.sameID(body.ID, "Binding Rule ID"); err != nil {
		return nil, err
	}
	return c.setRule(body, c.id(), false)
}

func (c *call) decodeRule() (*bindingRule, error) {
	var body bindingRule
	return &body, hintTenancy(c.decodeAs("BindingRule decoding failed: ", &body))
}

func (c *call) setRule(r *bindingRule, id string, create bool) (any, error) {
	stored := acl.BindingRule{ID: id, Description: r.Description, AuthMethod: r.AuthMethod, Selector: r.Selector, BindType: r.BindType, BindName: r.BindName}
	if r.BindVars != nil {
		stored.BindVar = r.BindVars.Name
	}
	written, err := c.writeRow(&acl.SetBindingRule{Create: create, Rule: stored})
	if err != nil {
		return nil, err
	}
	return newBindingRule(written.Binding), nil
}

func deleteBindingRule(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingRule)
	}
	return c.deleteRow(&acl.DeleteBindingRule{ID: c.id()})
}

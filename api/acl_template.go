package api

import (
	"strings"

	"github.com/muster-sd/muster/catalog/acl"
)

// template is the JSON form of a templated policy: a built-in policy whose rules can contain a name
// as a variable.
type template struct {
	TemplateName string
	// Schema describes the template's variables in JSON Schema.
	Schema string
	// Template holds the policy's rules, with nameVariable in place of the name.
	Template    string
	Description string
}

// nameVariable is the placeholder for the name in the rules of a templated policy.
const nameVariable = "{{.Name}}"

func newTemplate(t acl.Template) template {
	schema := `{"type": "object", "properties": {}}`
	if t.Variable {
		schema = `{"type": "object", "properties": {"name": {"type": "string", "minLength": 1}}, "required": ["name"]}`
	}
	return template{t.Name, schema, acl.Format(t.Rules(nameVariable)), t.Description}
}

func listTemplates(*call) (any, error) {
	out := map[string]template{}
	for _, t := range acl.Templates() {
		out[t.Name] = newTemplate(t)
	}
	return out, nil
}

func readTemplate(c *call) (any, error) {
	t, err := c.template()
	if err != nil {
		return nil, err
	}
	return newTemplate(t), nil
}

// previewTemplate returns the policy that results from filling in a template with the name in the
// request body.
func previewTemplate(c *call) (any, error) {
	t, err := c.template()
	if err != nil {
		return nil, err
	}
	var body templateVariables
	if c.r.ContentLength != 0 {
		if err := c.decode(&body); err != nil {
			return nil, err
		}
	}
	filled := acl.TemplatedPolicy{Template: t.Name, Name: body.Name}
	if err := filled.Validate(); err != nil {
		return nil, badRequest("%v", err)
	}
	return newPolicy(&acl.Policy{
		Name:        strings.TrimSuffix("synthetic-policy-"+strings.ReplaceAll(t.Name, "/", "-")+"-"+body.Name, "-"),
		Description: "Generated from the " + t.Name + " templated policy",
		Rules:       acl.Format(t.Rules(body.Name)),
	}), nil
}

func (c *call) template() (acl.Template, error) {
	if c.rest == "" {
		return acl.Template{}, badRequest("Missing templated policy Name")
	}
	t, ok := acl.TemplateNamed(c.rest)
	if !ok {
		return acl.Template{}, badRequest("Invalid templated policy Name: %s", c.rest)
	}
	return t, nil
}

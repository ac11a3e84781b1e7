package api

import (
	"net/http"
	"uuid"

	"github.com/muster-sd/muster/catalog/acl"
)

func listRoles(c *call) (any, error) {
	return serveList(c, &acl.Roles{Policy: c.value("policy")}, newRole)
}

func readRole(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest("Missing role ID")
	}
	return oneRole(c, &acl.RoleQuery{ID: c.id()})
}

func readRoleByName(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest("Missing role Name")
	}
	return oneRole(c, &acl.RoleQuery{Name: c.rest})
}

func oneRole(c *call, q *acl.RoleQuery) (any, error) {
	return serveOne(c, q, newRole, refuse(http.StatusNotFound, "Requested role does not exist: ACL not found"))
}

func createRole(c *call) (any, error) {
	body, err := c.decodeRole()
	if err != nil {
		return nil, err
	}
	if body.ID != "" {
		return nil, badRequest("Cannot specify the ID when creating a new role")
	}
	return c.setRole(body, uuid.NewV4().String(), true)
}

func updateRole(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest("Missing role ID")
	}
	body, err := c.decodeRole()
	if err != nil {
		return nil, err
	}
	if err := c.sameID(body.ID, "Role ID"); err != nil {
		return nil, err
	}
	return c.setRole(body, c.id(), false)
}

func (c *call) decodeRole() (*role, error) {
	var body role
	return &body, hintTenancy(c.decodeAs("Role decoding failed: ", &body))
}

func (c *call) setRole(r *role, id string, create bool) (any, error) {
	granted := r.grants.grants()
	if err := respellLinks(c, granted.Policies, nil); err != nil {
		return nil, err
	}
	written, err := c.writeRow(&acl.SetRole{Create: create,
		Role: acl.Role{ID: id, Name: r.Name, Description: r.Description, Grants: granted}})
	if err != nil {
		return nil, err
	}
	return newRole(written.Role), nil
}

func deleteRole(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest("Missing role ID")
	}
	return c.deleteRow(&acl.DeleteRole{ID: c.id()})
}

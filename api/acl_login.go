package api

import (
	"net/http"
	"uuid"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// logIn exchanges a bearer token, such as a JWT, for a new ACL token. The request needs no ACL
// token.
func logIn(c *call) (any, error) {
	var body struct {
		AuthMethod  string
		BearerToken string
		Meta        map[string]string
	}
	if err := c.decodeAs("Failed to decode request body: ", &body); err != nil {
		return nil, hintTenancy(err)
	}
	if body.AuthMethod == "" || body.BearerToken == "" {
		return nil, badRequest("AuthMethod and BearerToken must be set")
	}
	created, err := c.writeRow(&acl.Login{AuthMethod: body.AuthMethod, Proof: acl.Secret(body.BearerToken), Meta: body.Meta,
		Accessor: uuid.NewV4().String(), Secret: acl.Secret(uuid.NewV4().String())})
	if err != nil {
		return nil, err
	}
	return newToken(created.Token), nil
}

// logOut deletes the request's own token. That works only for a token that a login created.
func logOut(c *call) (any, error) {
	missing := refuse(http.StatusUnauthorized, "Supplied token does not exist")
	secret := acl.Secret(c.token())
	if secret == "" {
		return nil, missing
	}
	own, _, err := read[*acl.Token](c, mvcc.ReadOptions{Token: c.token(), Datacenter: c.datacenter()}, &acl.TokenQuery{Secret: secret})
	if err != nil {
		return nil, err
	}
	if own == nil {
		return nil, missing
	}
	return c.deleteRow(&acl.Logout{Accessor: own.Accessor})
}

package api

import (
	"fmt"
	"net/http"
	"strings"
	"time"
	"uuid"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// requireACLs wraps a handler so that it responds with status 401 if ACLs are disabled.
func requireACLs(serve handler) handler {
	return func(c *call) (any, error) {
		if c.h.Access == nil {
			return nil, refuse(http.StatusUnauthorized, textACLDisabled)
		}
		return serve(c)
	}
}

// bootstrap creates the first management token. The request needs no token, because none exists
// yet. It succeeds only once.
func bootstrap(c *call) (any, error) {
	var body struct{ BootstrapSecret string }
	if c.r.ContentLength != 0 {
		if err := c.decode(&body); err != nil {
			return nil, err
		}
	}
	secret, err := newSecret(body.BootstrapSecret)
	if err != nil {
		return nil, err
	}
	created, err := c.writeRow(&acl.Bootstrap{Token: acl.ManagementToken(uuid.NewV4().String(), secret, "Bootstrap Token (Global Management)", time.Now().UnixNano())})
	if err != nil {
		return nil, err
	}
	shown := newToken(created.Token)
	return struct {
		ID string // the secret, under the name that old clients read
		*token
	}{shown.SecretID, shown}, nil
}

// writeRow applies a command that writes an ACL object, such as a policy, a role or a token. It
// returns the object as it was stored.
func (c *call) writeRow(cmd any) (*acl.Row, error) {
	if err := c.addACLCondition(cmd); err != nil {
		return nil, err
	}
	done, err := c.apply(c.datacenter(), cmd)
	if err != nil {
		return nil, err
	}
	if done.ACL == nil {
		return nil, &mvcc.Error{Code: mvcc.Internal, Text: fmt.Sprintf("the result of %T does not include the written object", cmd)}
	}
	return done.ACL, nil
}

// warningHeader is the response header for warnings, for example about a part of a policy or auth
// method that is ignored or unsafe.
const warningHeader = "X-Muster-Warning"

// reportACLWarnings adds each warning to the response as a header. If the request is a write, it
// also logs the warnings, because most clients do not show response headers.
func reportACLWarnings(c *call, kind, name string, warnings []string) {
	for _, warning := range warnings {
		c.w.Header().Add(warningHeader, warning)
		if c.r.Method == http.MethodPut {
			c.h.Logger.Warn("ACL "+kind+" saved with a warning", "name", name, "warning", warning)
		}
	}
}

// respellLinks replaces the policy and role names in links with their stored spelling. Clients may
// write a name in any letter case. Queries accept that, but a command that is applied to the state
// needs the exact name.
func respellLinks(c *call, policies, roles []acl.Link) error {
	err := respell(c, policies, func(name string) any { return &acl.PolicyQuery{Name: name} }, func(p *acl.Policy) string { return p.Name })
	if err != nil {
		return err
	}
	return respell(c, roles, func(name string) any { return &acl.RoleQuery{Name: name} }, func(r *acl.Role) string { return r.Name })
}

func respell[Row any](c *call, links []acl.Link, query func(name string) any, nameOf func(*Row) string) error {
	stored := map[string]string{}
	for i, link := range links {
		if link.ID != "" {
			continue
		}
		if stored[link.Name] == "" {
			row, _, err := read[*Row](c, mvcc.ReadOptions{Token: c.token(), Datacenter: c.datacenter()}, query(link.Name))
			if err != nil && mvcc.CodeOf(err) != mvcc.Denied {
				return err
			}
			if row == nil {
				// Leave the name as it is. The write itself will report the unknown name or the
				// missing permission.
				return nil
			}
			stored[link.Name] = nameOf(row)
		}
		links[i].Name = stored[link.Name]
	}
	return nil
}

// deleteRow applies a command that deletes an ACL object, such as a policy, a role or a token.
func (c *call) deleteRow(cmd any) (any, error) {
	if err := c.addACLCondition(cmd); err != nil {
		return nil, err
	}
	if _, err := c.apply(c.datacenter(), cmd); err != nil {
		return nil, err
	}
	return true, nil
}

// id returns the ID in the request path, converted to lower case because all IDs are stored that
// way.
func (c *call) id() string { return strings.ToLower(c.rest) }

// sameID returns an error if the request body contains an ID that differs from the ID in the path.
// what names the ID in the error message.
func (c *call) sameID(inBody, what string) error {
	if inBody != "" && !strings.EqualFold(inBody, c.rest) {
		return badRequest("%s in URL and payload do not match", what)
	}
	return nil
}

// serveList runs a query that returns a list of rows, and converts each row to its JSON form with
// show.
func serveList[Row, Shown any](c *call, q any, show func(Row) Shown) (any, error) {
	rows, _, err := readAndSetMeta[[]Row](c, q, false)
	if err != nil {
		return nil, err
	}
	out := make([]Shown, len(rows))
	for i, row := range rows {
		out[i] = show(row)
	}
	return out, nil
}

// serveOne runs a query that returns a single row, and converts the row to its JSON form with show.
// It returns the error missing if the row does not exist.
func serveOne[Row, Shown any](c *call, q any, show func(*Row) Shown, missing error) (any, error) {
	row, _, err := readAndSetMeta[*Row](c, q, false)
	if err != nil {
		return nil, err
	}
	if row == nil {
		return nil, missing
	}
	return show(row), nil
}

// newSecret returns the token secret that the client chose, or a random secret if chosen is empty.
// A chosen secret must be a UUID, because a short secret could be guessed.
func newSecret(chosen string) (acl.Secret, error) {
	switch {
	case chosen == "":
		return acl.Secret(uuid.NewV4().String()), nil
	case !acl.IsUUID(strings.ToLower(chosen)):
		return "", &mvcc.Error{Code: mvcc.Invalid, Text: "Invalid Token: SecretID - not a valid UUID"}
	}
	return acl.Secret(chosen), nil
}

package api

import (
	"errors"

	"net/http"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/kv/mvcc"
)

// aclRule is what a request must be allowed if access control is on. Every method in the
// table of routes names one.
type aclRule struct {
	decidedBy decider
	access    acl.Access
	subject   subject
	// forwarded is set if the handler sends requests for another datacenter there.
	forwarded bool
}

// decider is who decides on a request.
type decider uint8

const (
	deciderUnset decider = iota // a fault of the table
	// deciderNone has to: the answer tells nothing that needs a permission.
	deciderNone
	// deciderServer is decided on by the server that reads or changes it, by package
	// agent/rights. The request only passes its token on.
	deciderServer
	// deciderHandler decides, because the right depends on the body, or because each item of
	// a list has its own.
	deciderHandler
	// deciderRoute names the one permission that is needed.
	deciderRoute
)

var (
	open      = aclRule{decidedBy: deciderNone}
	byState   = aclRule{decidedBy: deciderServer}
	byHandler = aclRule{decidedBy: deciderHandler}
	// anyToken admits every token that exists, including the anonymous one.
	anyToken = reading(func(*call) (r acl.Resource, name string, from nameSource) { return })
)

func reading(to subject) aclRule {
	return aclRule{decidedBy: deciderRoute, access: acl.Read, subject: to}
}
func writing(to subject) aclRule {
	return aclRule{decidedBy: deciderRoute, access: acl.Write, subject: to}
}

// atTarget leaves the check of a request for another datacenter to that datacenter, where the
// token may have other permissions.
func (r aclRule) atTarget() aclRule {
	r.forwarded = true
	return r
}

// subject returns what a request is about, as rules name it.
type subject func(*call) (r acl.Resource, name string, from nameSource)

// nameSource is the source of a subject's name.
type nameSource uint8

const (
	// nameUnknown means that the agent has nothing with the ID. The handler reports that to every valid token.
	nameUnknown nameSource = iota
	// nameGiven is in the request, or is the agent's own.
	nameGiven
	// nameStored was looked up by an ID, so a denial must not reveal it.
	nameStored
)

// check returns the denial, if the token lacks the permission.
func (s subject) check(c *call, a *acl.Asker, access acl.Access) error {
	switch r, name, from := s(c); from {
	case nameGiven:
		return a.Check(r, name, access)
	case nameStored:
		return a.CheckStored(r, name, access)
	}
	return nil
}

func aclResource(*call) (acl.Resource, string, nameSource)      { return acl.ACL, "", nameGiven }
func operatorResource(*call) (acl.Resource, string, nameSource) { return acl.Operator, "", nameGiven }
func keyringResource(*call) (acl.Resource, string, nameSource)  { return acl.Keyring, "", nameGiven }
func thisAgent(c *call) (acl.Resource, string, nameSource) {
	return acl.Agent, c.h.Config.NodeName, nameGiven
}
func thisNode(c *call) (acl.Resource, string, nameSource) {
	return acl.Node, c.h.Config.NodeName, nameGiven
}

// namedKey, namedService and namedEvent are named by the path.
func namedKey(c *call) (acl.Resource, string, nameSource)     { return acl.Key, c.rest, nameGiven }
func namedService(c *call) (acl.Resource, string, nameSource) { return acl.Service, c.rest, nameGiven }
func namedEvent(c *call) (acl.Resource, string, nameSource)   { return acl.Event, c.rest, nameGiven }

// localService is the service of the instance of this agent whose ID the path has.
func localService(c *call) (acl.Resource, string, nameSource) { return c.instanceOf(c.rest) }

// localCheck is what the check of this agent belongs to whose ID the path has.
func localCheck(c *call) (acl.Resource, string, nameSource) {
	return c.ownerOf(c.h.Local.Check(c.rest))
}

func (c *call) instanceOf(id string) (acl.Resource, string, nameSource) {
	s, _ := c.h.Local.WatchService(id)
	if s == nil {
		return acl.Service, "", nameUnknown
	}
	return acl.Service, s.Name, nameStored
}

// ownerOf returns the instance that a check belongs to, or else the node.
func (c *call) ownerOf(h *health.Check) (acl.Resource, string, nameSource) {
	switch {
	case h == nil:
		return acl.Node, "", nameUnknown
	case h.ServiceID == "":
		return thisNode(c)
	}
	return acl.Service, h.ServiceName, nameStored
}

// caller returns who asks, or nil if access control is off.
func (c *call) caller() (*acl.Asker, error) {
	if c.h.Access == nil {
		return nil, nil
	}
	return c.h.Access.Asker(c.r.Context(), c.token())
}

// defaultPolicy is what decides where no rule does: allow or deny.
func (h *Handler) defaultPolicy() string {
	if h.Access == nil || h.Config.ACLDefaultPolicy == "allow" {
		return "allow"
	}
	return "deny"
}

// authorizeRoute returns an error if the request lacks the right that its method needs and that
// can be told from its path.
func (c *call) authorizeRoute() error {
	if c.rule.decidedBy != deciderRoute || (c.rule.forwarded && c.isRemote()) {
		return nil
	}
	return c.may(c.rule.access, c.rule.subject)
}

// may returns an error if the request lacks the permission to each subject that is known.
func (c *call) may(access acl.Access, to ...subject) error {
	a, err := c.caller()
	if a == nil || err != nil {
		return err
	}
	for _, s := range to {
		if err := s.check(c, a, access); err != nil {
			return err
		}
	}
	return nil
}

// mayUpload returns an error if the request is certain to be denied, whatever its body.
func (c *call) mayUpload() error {
	need := c.route.uploader
	if need.decidedBy != deciderRoute || c.isRemote() {
		return nil
	}
	err := c.may(need.access, need.subject)
	denied := errors.Is(err, &mvcc.Error{Code: mvcc.Denied})
	if code := mvcc.CodeOf(err); err == nil || code == mvcc.Internal || (code == mvcc.RetryLater && !denied) || code == mvcc.RetryElsewhere {
		return nil // a write needs no lookup, which fails under a read limit, or while the servers have ACLs disabled
	}
	// This agent's permissions may be outdated. The leader's are not.
	a, err := c.h.Access.AskerOf(c.r.Context(), c.token(), "")
	if err != nil {
		return err
	}
	return need.subject.check(c, a, need.access)
}

// mayRegister returns an error if the request may not write an instance with its checks,
// or what any of them takes the place of.
func (c *call) mayRegister(r *check.Registration) error {
	c.auditObjects(r.Service.ID)
	to := []subject{
		func(*call) (acl.Resource, string, nameSource) { return acl.Service, r.Service.Name, nameGiven },
		func(c *call) (acl.Resource, string, nameSource) { return c.instanceOf(r.Service.ID) },
	}
	for i := range r.Checks {
		to = append(to, c.replaced(r.Checks[i].ID))
	}
	return c.may(acl.Write, to...)
}

// mayAddCheck returns an error if the request may not write what a check will belong to,
// or what a check that it takes the place of belongs to.
func (c *call) mayAddCheck(d *check.Definition) error {
	c.auditObjects(d.ID)
	owner := thisNode
	if d.ServiceID != "" {
		owner = func(c *call) (acl.Resource, string, nameSource) { return c.instanceOf(d.ServiceID) }
	}
	return c.may(acl.Write, c.replaced(d.ID), owner)
}

// replaced is what the check with an ID belongs to now.
func (c *call) replaced(id string) subject {
	return func(c *call) (acl.Resource, string, nameSource) { return c.ownerOf(c.h.Local.Check(id)) }
}

// viewer decides on each item of a list that this agent answers by itself.
type viewer struct {
	*acl.Asker // nil if access control is off
	// filtered is whether an item was left out.
	filtered bool
}

// viewer returns who asks for a list.
func (c *call) viewer() (*viewer, error) {
	a, err := c.caller()
	return &viewer{Asker: a}, err
}

// canRead reports whether an item may be shown.
func (v *viewer) canRead(r acl.Resource, name string) bool {
	if v.Asker == nil || v.Decide(r, name, acl.Read).Allowed {
		return true
	}
	v.filtered = true
	return false
}

// reportFiltered tells a client that something was left out that it may not see. One that
// sent no token is told nothing: it could not do anything about it.
func (c *call) reportFiltered(filtered bool) {
	if filtered {
		reason := "ACLs filtered the results for its token"
		if c.sentToken() == "" {
			reason = "it sent no token, and ACLs filtered the results"
		}
		c.h.reportFailure(c.r, c.route, http.StatusOK, reason)
	}
	if filtered && c.sentToken() != "" {
		c.w.Header()["X-Consul-Results-Filtered-By-Acls"] = valueTrue
	}
}

package enforce

import (
	"context"
	"errors"
	"fmt"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/session"
)

// Write authorizes a client's command against v. It returns nil if the command may enter the
// Raft log, and otherwise the result for the client.
//
// Some commands pass their rule without any write permission, such as the deletion of a row
// that does not exist. Those enter the log only if they would change the state. Otherwise any
// client could fill the servers' disks with them.
func (r *Enforcer) Write(v *state.View, token string, cmd any) *state.Result {
	rule := r.rules.ofCommand(cmd)
	if rule != nil && rule.public {
		return nil
	}
	found, err := r.caller(v, token)
	if err != nil {
		return refused(err)
	}
	if rule == nil {
		return refused(noRule(cmd))
	}
	a := &writer{caller: found, rights: r, view: v}
	if err := rule.write(a, cmd); err != nil {
		return refused(err)
	}
	if a.granted {
		return nil
	}
	if refusal := v.Admit(cmd); refusal != nil { // check the size limits first; a dry run has none
		return refusal
	}
	if result, changes := v.DryRun(cmd); !changes {
		return &result
	}
	return nil
}

// Denial is the part of [Enforcer.Write] with which a follower checks a command before it forwards
// it. It returns nil unless the default policy is deny and the token lacks a permission. If
// tokenOnly is set, any valid token but the anonymous one passes.
func (r *Enforcer) Denial(v *state.View, token string, cmd any, tokenOnly bool) *state.Result {
	rule := r.rules.ofCommand(cmd)
	if r.Open || rule == nil || rule.public {
		return nil
	}
	found, err := r.caller(v, token)
	if err != nil {
		// If the primary datacenter is down, the leader may still have the token in its cache.
		if _, isUnknown := errors.AsType[acl.UnresolvedError](err); isUnknown || mvcc.CodeOf(err) != mvcc.Denied {
			return nil
		}
		return refused(err)
	}
	if tokenOnly && found.Accessor != acl.AnonymousAccessor {
		return nil
	}
	if err := rule.write(&writer{caller: found, rights: r, view: v}, cmd); err != nil {
		return refused(err)
	}
	return nil
}

// Login verifies a login's credential and returns the command that creates its token. It fails
// if the credential is invalid or matches no binding rule.
func (r *Enforcer) Login(ctx context.Context, v *state.View, login *acl.Login) (*acl.SetToken, error) {
	create, err := v.ACL.Login(ctx, r.Ask, login, r.Clock.Now(), r.Datacenter)
	if err != nil {
		return nil, err
	}
	return create, create.Validate()
}

func refused(err error) *state.Result {
	if denied, ok := errors.AsType[deniedOperations](err); ok {
		return &state.Result{Txn: &health.Outcome{Errors: denied}}
	}
	if known, ok := errors.AsType[*mvcc.Error](err); ok {
		return &state.Result{Err: known}
	}
	return &state.Result{Err: &mvcc.Error{Code: mvcc.Internal, Text: err.Error()}}
}

// writer authorizes one command of a caller.
type writer struct {
	*caller
	rights *Enforcer
	view   *state.View
	// granted is set once the command has passed a check for write access. Without it,
	// [Enforcer.Write] lets the command enter the log only if a dry run shows that it changes the
	// state.
	granted bool
}

// Check calls [acl.Authorizer.Check], and sets a.granted if it allows write access.
func (a *writer) Check(r acl.Resource, name string, want acl.Access) error {
	return a.record(want, a.caller.Check(r, name, want))
}

// CheckStored calls [acl.Authorizer.CheckStored], and sets a.granted if it allows write access.
func (a *writer) CheckStored(r acl.Resource, name string, want acl.Access) error {
	return a.record(want, a.caller.CheckStored(r, name, want))
}

// CheckBelow calls [acl.Authorizer.CheckBelow], and sets a.granted if it allows write access.
func (a *writer) CheckBelow(r acl.Resource, prefix string, want acl.Access) error {
	return a.record(want, a.caller.CheckBelow(r, prefix, want))
}

func (a *writer) record(want acl.Access, err error) error {
	a.granted = a.granted || (err == nil && want == acl.Write)
	return err
}

// storePrepared authorizes storing the prepared query q. An unnamed query needs no permission, but
// must refer to a session by its ID. The leader therefore validates such a query itself, and does
// not rely on the sender to have done so.
func (a *writer) storePrepared(q *prepared.Query) error {
	if !q.Named() {
		return q.Validate()
	}
	return a.Check(acl.Query, q.Name, acl.Write)
}

// changePrepared checks write access to a stored prepared query, if it exists. An unnamed query
// needs no permission, because knowing its ID is enough.
func (a *writer) changePrepared(id string) error {
	q, _ := a.view.Prepared.Lookup(&prepared.Lookup{ID: id}, nil)
	if q == nil || !q.Named() {
		return nil
	}
	return a.CheckStored(acl.Query, q.Name, acl.Write)
}

// checkSession checks session:write on the node of a session, if the session exists.
func (a *writer) checkSession(id string) error {
	s, _ := a.view.Sessions.Session(&session.Query{ID: id}, nil)
	if s == nil {
		return nil
	}
	return a.CheckStored(acl.Session, s.Node, acl.Write)
}

// register authorizes a catalog registration. It checks write access to the instance and to the
// checks, and also to the node if the registration changes the node.
func (a *writer) register(c *health.Register) error {
	if err := a.setNode(&c.Node, c.SkipNodeUpdate); err != nil {
		return err
	}
	if c.Service != nil {
		if err := a.setService(c.Node.Name, c.Service); err != nil {
			return err
		}
	}
	for i := range c.Checks {
		if err := a.setCheck(c.Node.Name, &c.Checks[i]); err != nil {
			return err
		}
	}
	return nil
}

// setNode checks write access to the node n, unless the registration leaves that node unchanged. If
// n has the ID of an existing node with another name, the registration removes that node, so the
// caller needs write access to it too.
func (a *writer) setNode(n *catalog.Node, skip bool) error {
	old, _ := a.view.Catalog.Node(&catalog.NodeQuery{Name: n.Name}, nil)
	if old != nil && (skip || old.Equal(n)) {
		return nil
	}
	if same := a.view.Catalog.NodeByID(n.ID); same != nil && !catalog.SameName(same.Name, n.Name) {
		if err := a.CheckStored(acl.Node, same.Name, acl.Write); err != nil {
			return err
		}
	}
	return a.Check(acl.Node, n.Name, acl.Write)
}

// setService checks write access to an instance and to the instance that it replaces.
func (a *writer) setService(node string, s *catalog.Service) error {
	err := a.Check(acl.Service, s.Name, acl.Write)
	if old := a.view.Catalog.Instance(node, s.ID); old != nil && err == nil {
		return a.CheckStored(acl.Service, old.Name, acl.Write)
	}
	return err
}

// setCheck checks write access to a check and to the check that it replaces.
func (a *writer) setCheck(node string, c *health.Check) error {
	if old := a.view.Health.Check(node, c.ID); old != nil {
		if err := a.checkOwner(node, old.ServiceID); err != nil {
			return err
		}
	}
	return a.checkOwner(node, c.ServiceID)
}

// checkOwner checks write access to the owner of a check: the service of the instance whose ID is
// service, or the node if service is empty. It uses the stored service name, because a client could
// put any name in its request. If the instance does not exist, the command either creates it, which
// is checked separately, or fails.
func (a *writer) checkOwner(node, service string) error {
	if service == "" {
		return a.Check(acl.Node, node, acl.Write)
	}
	if s := a.view.Catalog.Instance(node, service); s != nil {
		return a.CheckStored(acl.Service, s.Name, acl.Write)
	}
	return nil
}

// deregister authorizes the removal of a node, an instance or a check. Write access to a node
// allows removing everything on that node.
func (a *writer) deregister(c *catalog.Deregister) error {
	err := a.Check(acl.Node, c.Node, acl.Write)
	switch {
	case err == nil:
		return nil
	case c.ServiceID != "":
		if a.view.Catalog.Instance(c.Node, c.ServiceID) == nil {
			return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("Unknown service ID '%s'", c.ServiceID)}
		}
		return a.checkOwner(c.Node, c.ServiceID)
	case c.CheckID != "":
		old := a.view.Health.Check(c.Node, c.CheckID)
		if old == nil {
			return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("Unknown check ID '%s'", c.CheckID)}
		}
		return a.checkOwner(c.Node, old.ServiceID)
	}
	return err
}

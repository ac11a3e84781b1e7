package rights

import (
	"context"
	"errors"
	"fmt"

	"github.com/muster-sd/muster/agent/migration"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/session"
	"github.com/muster-sd/muster/kv/znode"
)

// Write authorizes a client's command against v. It returns nil if the command may enter the
// Raft log, and otherwise the result for the client.
//
// Some commands pass their rule without any write permission, such as the deletion of a row
// that does not exist. Those enter the log only if they would change the state. Otherwise any
// client could fill the servers' disks with them.
func (r *Rights) Write(v *state.View, token string, cmd any) *state.Result {
	switch cmd.(type) {
	case *acl.Bootstrap, *acl.Login:
		return nil // the caller has no token yet; the leader verifies both before it logs anything
	case *acl.DescribeReplication, *acl.SyncReplication:
		return nil // neither is logged; the status is public, and only servers request a sync
	case *etcd.Abandon:
		// Only servers send this command, and only for a lock key that the waiting client was
		// allowed to create.
		return nil
	case *znode.Connect, *znode.Renew, *znode.Close:
		return nil // a ZooKeeper session precedes authentication; only servers send these
	case *shared.Join, *shared.Results, *shared.DropReceipt:
		return nil // only servers send these, on their own behalf
	}
	found, err := r.caller(v, token)
	if err != nil {
		return refused(err)
	}
	a := &writer{caller: found, view: v}
	if t, ok := cmd.(*health.Transaction); ok {
		if errs := a.operations(t); len(errs) > 0 {
			return &state.Result{Txn: &health.Outcome{Errors: errs}}
		}
	} else if err := a.command(cmd); err != nil {
		return refused(err)
	}
	if c, ok := cmd.(*bridge.Set); ok {
		if err := r.checkBridgeToken(v, &c.Definition); err != nil {
			return refused(err)
		}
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

// Login verifies a login's credential and returns the command that creates its token. It fails
// if the credential is invalid or matches no binding rule.
func (r *Rights) Login(ctx context.Context, v *state.View, login *acl.Login) (*acl.SetToken, error) {
	create, err := v.ACL.Login(ctx, r.Ask, login, r.Now(), r.Datacenter)
	if err != nil {
		return nil, err
	}
	return create, create.Check()
}

func refused(err error) *state.Result {
	if known, ok := errors.AsType[*mvcc.Error](err); ok {
		return &state.Result{Err: known}
	}
	return &state.Result{Err: &mvcc.Error{Code: mvcc.Internal, Text: err.Error()}}
}

// writer authorizes one command of a caller.
type writer struct {
	*caller
	view *state.View
	// granted is set once the command has passed a check for write access. Without it,
	// [Rights.Write] lets the command enter the log only if a dry run shows that it changes the
	// state.
	granted bool
}

// Check calls [acl.Asker.Check], and sets a.granted if it allows write access.
func (a *writer) Check(r acl.Resource, name string, want acl.Access) error {
	return a.record(want, a.caller.Check(r, name, want))
}

// CheckStored calls [acl.Asker.CheckStored], and sets a.granted if it allows write access.
func (a *writer) CheckStored(r acl.Resource, name string, want acl.Access) error {
	return a.record(want, a.caller.CheckStored(r, name, want))
}

// CheckBelow calls [acl.Asker.CheckBelow], and sets a.granted if it allows write access.
func (a *writer) CheckBelow(r acl.Resource, prefix string, want acl.Access) error {
	return a.record(want, a.caller.CheckBelow(r, prefix, want))
}

func (a *writer) record(want acl.Access, err error) error {
	a.granted = a.granted || (err == nil && want == acl.Write)
	return err
}

// command applies the ACL rule for each type of command other than a transaction. It returns an
// error if the command is denied.
func (a *writer) command(cmd any) error {
	switch c := cmd.(type) {
	case *kv.Set:
		return a.Check(acl.Key, c.Key, acl.Write)
	case *kv.CAS:
		return a.Check(acl.Key, c.Key, acl.Write)
	case *kv.Delete:
		return a.Check(acl.Key, c.Key, acl.Write)
	case *kv.DeleteCAS:
		return a.Check(acl.Key, c.Key, acl.Write)
	case *kv.DeleteTree:
		return a.CheckBelow(acl.Key, c.Prefix, acl.Write)
	case *kv.Write:
		if c.Lock != "" {
			if err := a.Check(acl.Key, c.Lock, acl.Read); err != nil {
				return err
			}
		}
		return a.operation(&health.TxnOp{KV: &c.Op})
	case *catalog.SetCoordinates:
		for _, c := range c.Coordinates {
			if err := a.Check(acl.Node, c.Node, acl.Write); err != nil {
				return err
			}
		}
		return nil
	case *session.Create:
		return a.Check(acl.Session, c.Session.Node, acl.Write)
	case *session.Destroy:
		return a.checkSession(c.ID)
	case *session.Renew:
		a.granted = true // a renewal never enters the log
		return a.checkSession(c.ID)
	case *znode.Write:
		return a.writeZnodes(c)
	case *prepared.Create:
		return a.storePrepared(&c.Query)
	case *prepared.Update:
		old, _ := a.view.Prepared.Lookup(&prepared.Lookup{ID: c.Query.ID}, nil)
		if err := a.changePrepared(old); err != nil {
			return err
		}
		return a.storePrepared(&c.Query)
	case *prepared.Delete:
		old, _ := a.view.Prepared.Lookup(&prepared.Lookup{ID: c.ID}, nil)
		return a.changePrepared(old)
	case *health.SetTrafficPolicy:
		return a.Check(acl.Service, c.Policy.Service, acl.Write)
	case *health.DeleteTrafficPolicy:
		return a.Check(acl.Service, c.Service, acl.Write)
	case *health.SetDrain:
		return a.Check(drainPermission(c.Target))
	case *health.DeleteDrain:
		return a.Check(drainPermission(c.Target))
	case *health.Register:
		return a.register(c)
	case *state.RecordSync:
		return a.Check(acl.Node, c.Node, acl.Write)
	case *catalog.Deregister:
		return a.deregister(c)
	case *shared.Register, *shared.Move, *shared.Deregister, *shared.Maintain, *shared.Report:
		return a.writeShared(c)
	case *etcd.Write, *etcd.Batch, *etcd.Grant, *etcd.Revoke, *etcd.Compact, *etcd.SetAlarm, *etcd.KeepAlive, *etcd.TimeToLive:
		// Skip the dry run with which [Rights.Write] tests whether a command changes the state.
		// Each of these commands either requires access to some key, or never enters the log.
		a.granted = true
		return a.checkEtcd(a.view.Etcd, c)
	case *migration.Step, *migration.Import:
		a.granted = true
		return a.checkMigration(true)
	case *migration.Heartbeat:
		a.granted = true // a heartbeat never enters the log
		return a.checkMigration(c.Record)
	case *etcd.Import, *znode.Import:
		a.granted = true
		return a.checkImport()
	case *state.SetAutopilot, *bridge.Set, *bridge.Delete, *znode.End:
		return a.Check(acl.Operator, "", acl.Write)
	case *acl.DeleteToken:
		if err := a.Check(acl.ACL, "", acl.Write); err != nil || c.Accessor != a.Accessor {
			return err
		}
		return &mvcc.Error{Code: mvcc.Invalid, Text: "Deletion of the request's authorization token is not permitted"}
	case *acl.Logout:
		if c.Accessor != a.Accessor {
			return &mvcc.Error{Code: mvcc.Denied, Text: "Permission denied: a token can only log itself out"}
		}
		return nil
	case *acl.SetPolicy, *acl.DeletePolicy, *acl.SetRole, *acl.DeleteRole, *acl.SetToken,
		*acl.SetAuthMethod, *acl.DeleteAuthMethod, *acl.SetBindingRule, *acl.DeleteBindingRule, *acl.ResetReplication:
		return a.Check(acl.ACL, "", acl.Write)
	case *state.Begin, *state.CheckHash, *state.CreateCA, *kv.Reap, *acl.Install, *acl.DeleteExpired, *session.Expire, *kv.Expire,
		*acl.Replicate, *etcd.Expire, *etcd.Trim, *bridge.Report, *bridge.SetClaims,
		*znode.Expire, *znode.Reap, *kv.EndDelays,
		*state.RestorePart, *state.AbortRestore, *state.Restore, *state.RaiseIndex, *state.ResetTime, *state.TimeDelays,
		*state.RecordProtocol, *shared.Leave, *shared.Expire:
		return &mvcc.Error{Code: mvcc.Denied, Text: "Permission denied: this command is reserved for the leader"}
	}
	return noRule(cmd)
}

// storePrepared authorizes storing the prepared query q. An unnamed query needs no permission, but
// must refer to a session by its ID. The leader therefore validates such a query itself, and does
// not rely on the sender to have done so.
func (a *writer) storePrepared(q *prepared.Query) error {
	if !q.Named() {
		return q.Check()
	}
	return a.Check(acl.Query, q.Name, acl.Write)
}

// changePrepared checks write access to the stored prepared query q, which may be nil. An unnamed
// query needs no permission, because knowing its ID is enough.
func (a *writer) changePrepared(q *prepared.Query) error {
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

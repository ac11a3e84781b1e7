package enforce

import (
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/session"
	"github.com/muster-sd/muster/kv/znode"
)

// allRules has one rule for each query and command that package state declares.
var allRules = newRuleTable(
	clusterRules, kvRules, catalogRules, healthRules, aclRules, sessionRules,
	preparedRules, znodeRules, etcdRules, bridgeRules, migrationRules, sharedRules,
)

var clusterRules = []rule{
	replacedQuery(func(a reader, q *health.Transaction) (*health.Transaction, filter, error) {
		allowed, f := a.transaction(a.view, q)
		return allowed, f, nil
	}),
	replacedQuery(reader.changes),
	filteredQuery(func(a reader, _ *state.Why) filter {
		if !a.seesAuthors() {
			return a.reasonsWithoutAuthors
		}
		return a.instances(a.reasons)
	}),
	query(func(a reader, q *catalog.CARootQuery) (filter, error) {
		if q.ForNode == "" {
			return nil, nil
		}
		return nil, a.Check(acl.Node, q.ForNode, acl.Write)
	}),
	needsRead[state.Autopilot](acl.Operator),
	needsRead[state.Usage](acl.Operator),

	command((*writer).operations),
	needsWrite[state.SetAutopilot](acl.Operator),
	leaderCommand[state.Begin](),
	leaderCommand[state.CheckHash](),
	leaderCommand[state.CreateCA](),
	leaderCommand[state.RecordProtocol](),
	leaderCommand[state.RestorePart](),
	leaderCommand[state.AbortRestore](),
	leaderCommand[state.Restore](),
	leaderCommand[state.RaiseIndex](),
	leaderCommand[state.ResetTime](),
	leaderCommand[state.TimeDelays](),
}

var kvRules = []rule{
	query(func(a reader, q *kv.Get) (filter, error) { return nil, a.Check(acl.Key, q.Key, acl.Read) }),
	query(func(a reader, q *kv.History) (filter, error) {
		return a.rights.keyHistory(a.view, a.caller, q.Key), a.Check(acl.Key, q.Key, acl.Read)
	}),
	query(func(a reader, q *kv.List) (filter, error) {
		return a.keys(listFilter(func(e *kv.Entry) bool { return a.key(e.Key) })), a.checkKeyList(q.Prefix)
	}),
	query(func(a reader, q *kv.Keys) (filter, error) {
		return a.keys(listFilter(func(key string) bool { return a.keyOrBelow(a.view, q, key) })), a.checkKeyList(q.Prefix)
	}),
	filteredQuery(func(a reader, _ *kv.Locks) filter {
		if a.rights.ListKeys {
			return listFilter(func(l *kv.Lock) bool { return a.Decide(acl.Key, l.Key, acl.List).Allowed })
		}
		return a.keys(listFilter(func(l *kv.Lock) bool { return a.key(l.Key) }))
	}),

	command(func(a *writer, c *kv.Set) error { return a.Check(acl.Key, c.Key, acl.Write) }),
	command(func(a *writer, c *kv.CAS) error { return a.Check(acl.Key, c.Key, acl.Write) }),
	command(func(a *writer, c *kv.Delete) error { return a.Check(acl.Key, c.Key, acl.Write) }),
	command(func(a *writer, c *kv.DeleteCAS) error { return a.Check(acl.Key, c.Key, acl.Write) }),
	command(func(a *writer, c *kv.DeleteTree) error { return a.CheckBelow(acl.Key, c.Prefix, acl.Write) }),
	command(func(a *writer, c *kv.Write) error {
		if c.Lock != "" {
			if err := a.Check(acl.Key, c.Lock, acl.Read); err != nil {
				return err
			}
		}
		return a.operation(&health.TxnOp{KV: &c.Op})
	}),
	leaderCommand[kv.Reap](),
	leaderCommand[kv.Expire](),
	leaderCommand[kv.EndDelays](),
}

var catalogRules = []rule{
	filteredQuery(func(a reader, _ *catalog.NodeQuery) filter {
		return a.nodes(rowFilter(func(n *catalog.Node) bool { return a.node(n.Name) }))
	}),
	cachedQuery(func(a reader, _ *catalog.Nodes) filter {
		return a.nodes(listFilter(func(n *catalog.Node) bool { return a.node(n.Name) }))
	}),
	cachedQuery(func(a reader, _ *catalog.NodeServices) filter { return a.instances(a.nodeDetail) }),
	cachedQuery(func(a reader, q *catalog.Instances) filter {
		return a.forService(q.Service, listFilter(func(i *catalog.Instance) bool { return a.instance(i.Service) }))
	}),
	cachedQuery(func(a reader, q *catalog.Services) filter { return a.instances(a.serviceTags(a.view, q)) }),
	filteredQuery(func(a reader, _ *catalog.AddressQuery) filter { return a.instances(rowFilter(a.addressOwner)) }),
	cachedQuery(func(a reader, _ *catalog.Coordinates) filter {
		return a.nodes(listFilter(func(c *catalog.Coordinate) bool { return a.node(c.Node) }))
	}),

	command((*writer).register),
	command((*writer).deregister),
	command(func(a *writer, c *state.RecordSync) error { return a.Check(acl.Node, c.Node, acl.Write) }),
	command(func(a *writer, c *catalog.SetCoordinates) error {
		for _, c := range c.Coordinates {
			if err := a.Check(acl.Node, c.Node, acl.Write); err != nil {
				return err
			}
		}
		return nil
	}),
}

var healthRules = []rule{
	cachedQuery(func(a reader, q *health.ServiceQuery) filter {
		return a.forService(q.Service, listFilter(func(e health.Entry) bool { return a.instance(e.Service) }))
	}),
	cachedQuery(func(a reader, q *health.ServiceChecks) filter { return a.forService(q.Service, listFilter(a.check)) }),
	cachedQuery(func(a reader, _ *health.NodeChecks) filter { return a.instances(listFilter(a.check)) }),
	cachedQuery(func(a reader, _ *health.StateChecks) filter { return a.instances(listFilter(a.check)) }),
	cachedQuery(func(a reader, _ *health.SummaryQuery) filter { return a.instances(a.summary(a.view)) }),
	cachedQuery(func(a reader, q *overview.Query) filter { return a.instances(a.overview(a.view, q)) }),
	filteredQuery(func(a reader, q *health.HeldQuery) filter { return a.instances(a.verdicts(a.view, q)) }),
	query(func(a reader, q *health.TrafficPolicyQuery) (filter, error) {
		return nil, a.Check(acl.Service, q.Service, acl.Read)
	}),
	filteredQuery(func(a reader, _ *health.TrafficPolicies) filter {
		return listFilter(func(p *health.TrafficPolicy) bool { return a.service(p.Service) })
	}),
	query(func(a reader, q *health.DrainPreview) (filter, error) { return a.drainPreview(a.view, q) }),
	filteredQuery(func(a reader, _ *health.Drains) filter { return a.drains }),

	command(func(a *writer, c *health.SetTrafficPolicy) error {
		return a.Check(acl.Service, c.Policy.Service, acl.Write)
	}),
	command(func(a *writer, c *health.DeleteTrafficPolicy) error {
		return a.Check(acl.Service, c.Service, acl.Write)
	}),
	command(func(a *writer, c *health.SetDrain) error { return a.Check(drainPermission(c.Target)) }),
	command(func(a *writer, c *health.DeleteDrain) error { return a.Check(drainPermission(c.Target)) }),
}

var aclRules = []rule{
	query(func(a reader, q *acl.GrantsQuery) (filter, error) { return a.rights.granted(a.view, a.caller, q) }),
	query(func(a reader, q *acl.ResolveQuery) (filter, error) { return a.rights.resolved(a.view, a.caller, q) }),
	query(func(a reader, q *acl.ExportQuery) (filter, error) {
		if q.Tokens {
			return nil, a.Check(acl.ACL, "", acl.Write)
		}
		return nil, a.Check(acl.ACL, "", acl.Read)
	}),
	query(func(a reader, q *acl.TokenQuery) (filter, error) {
		if q.Accessor == "" && a.secret != "" && q.Secret.Equal(a.secret) {
			return nil, nil // every token may read itself
		}
		return redacted(a.caller, hideSecret), a.Check(acl.ACL, "", acl.Read)
	}),
	query(func(a reader, _ *acl.Tokens) (filter, error) {
		return redacted(a.caller, hideSecret), a.Check(acl.ACL, "", acl.Read)
	}),
	query(func(a reader, _ *acl.AuthMethodQuery) (filter, error) {
		return redacted(a.caller, hideCredentials), a.Check(acl.ACL, "", acl.Read)
	}),
	query(func(a reader, _ *acl.AuthMethods) (filter, error) {
		return redacted(a.caller, hideCredentials), a.Check(acl.ACL, "", acl.Read)
	}),
	needsRead[acl.PolicyQuery](acl.ACL),
	needsRead[acl.Policies](acl.ACL),
	needsRead[acl.RoleQuery](acl.ACL),
	needsRead[acl.Roles](acl.ACL),
	needsRead[acl.BindingRuleQuery](acl.ACL),
	needsRead[acl.BindingRules](acl.ACL),

	command(func(a *writer, c *acl.DeleteToken) error {
		if err := a.Check(acl.ACL, "", acl.Write); err != nil || c.Accessor != a.Accessor {
			return err
		}
		return &mvcc.Error{Code: mvcc.Invalid, Text: "Deletion of the request's authorization token is not permitted"}
	}),
	command(func(a *writer, c *acl.Logout) error {
		if c.Accessor != a.Accessor {
			return &mvcc.Error{Code: mvcc.Denied, Text: "Permission denied: a token can only log itself out"}
		}
		return nil
	}),
	needsWrite[acl.SetPolicy](acl.ACL),
	needsWrite[acl.DeletePolicy](acl.ACL),
	needsWrite[acl.SetRole](acl.ACL),
	needsWrite[acl.DeleteRole](acl.ACL),
	needsWrite[acl.SetToken](acl.ACL),
	needsWrite[acl.SetAuthMethod](acl.ACL),
	needsWrite[acl.DeleteAuthMethod](acl.ACL),
	needsWrite[acl.SetBindingRule](acl.ACL),
	needsWrite[acl.DeleteBindingRule](acl.ACL),
	needsWrite[acl.ResetReplication](acl.ACL),
	// The caller has no token yet. The leader verifies both commands before it logs anything.
	publicCommand[acl.Bootstrap](),
	publicCommand[acl.Login](),
	publicCommand[acl.DescribeReplication](), // never logged, and the status is public
	publicCommand[acl.SyncReplication](),     // never logged, and only servers send it
	leaderCommand[acl.Install](),
	leaderCommand[acl.DeleteExpired](),
	leaderCommand[acl.Replicate](),
}

var sessionRules = []rule{
	filteredQuery(func(a reader, _ *session.Query) filter { return unless(a.seesSessions, rowFilter(a.session)) }),
	filteredQuery(func(a reader, _ *session.List) filter { return unless(a.seesSessions, listFilter(a.session)) }),

	command(func(a *writer, c *session.Create) error { return a.Check(acl.Session, c.Session.Node, acl.Write) }),
	command(func(a *writer, c *session.Destroy) error { return a.checkSession(c.ID) }),
	grantedCommand(func(a *writer, c *session.Renew) error { return a.checkSession(c.ID) }), // never logged
	leaderCommand[session.Expire](),
}

var preparedRules = []rule{
	query(func(a reader, q *prepared.Lookup) (filter, error) {
		found, _ := a.view.Prepared.Lookup(q, nil)
		return redacted(a.caller, hideQueryToken), a.prepared(found, q.ID)
	}),
	query(func(a reader, q *prepared.Explain) (filter, error) {
		return redacted(a.caller, hideQueryToken), a.prepared(a.view.Prepared.Find(q.Name), q.Name)
	}),
	filteredQuery(func(a reader, _ *prepared.List) filter { return a.preparedList() }),
	query(func(a reader, q *prepared.Execute) (filter, error) { return a.rights.execute(a.view, a.caller, q) }),
	filteredQuery(func(a reader, _ *prepared.ExecuteRemote) filter { return a.foundFilter() }),

	command(func(a *writer, c *prepared.Create) error { return a.storePrepared(&c.Query) }),
	command(func(a *writer, c *prepared.Update) error {
		if err := a.changePrepared(c.Query.ID); err != nil {
			return err
		}
		return a.storePrepared(&c.Query)
	}),
	command(func(a *writer, c *prepared.Delete) error { return a.changePrepared(c.ID) }),
}

var znodeRules = []rule{
	replacedQuery(reader.znode),
	replacedQuery(reader.znodeChildren),
	query(func(a reader, _ *znode.ImportQuery) (filter, error) { return nil, a.checkImport() }),
	needsRead[znode.Sessions](acl.Operator),
	needsRead[znode.StatusQuery](acl.Operator),

	command((*writer).writeZnodes),
	grantedCommand(func(a *writer, _ *znode.Import) error { return a.checkImport() }), // needs a management token
	needsWrite[znode.End](acl.Operator),
	// A ZooKeeper session precedes authentication. Only servers send these commands.
	publicCommand[znode.Connect](),
	publicCommand[znode.Renew](),
	publicCommand[znode.Close](),
	leaderCommand[znode.Expire](),
	leaderCommand[znode.Reap](),
}

var etcdRules = []rule{
	query(func(a reader, q *etcd.Read) (filter, error) { return nil, a.etcd(a.view).op(q.Op) }),
	query(func(a reader, q *etcd.KeyQuery) (filter, error) { return nil, a.Check(acl.EtcdKey, q.Key, acl.Read) }),
	query(func(a reader, q *etcd.KeysQuery) (filter, error) {
		return nil, a.CheckBelow(acl.EtcdKey, q.Prefix, acl.Read)
	}),
	query(func(a reader, _ *etcd.HashQuery) (filter, error) { return nil, a.CheckBelow(acl.EtcdKey, "", acl.Read) }),
	query(func(a reader, _ *etcd.ImportQuery) (filter, error) { return nil, a.checkImport() }),
	needsRead[etcd.LeasesQuery](acl.Operator),
	needsRead[etcd.StatusQuery](acl.Operator),

	// Each of these commands either requires access to some key, or never enters the log.
	grantedCommand(func(a *writer, c *etcd.Write) error { return a.etcd(a.view).write(c.Op) }),
	grantedCommand(func(a *writer, c *etcd.Batch) error { return a.etcd(a.view).batch(c.Ops) }),
	grantedCommand(func(a *writer, _ *etcd.Grant) error { return a.etcd(a.view).grant() }),
	grantedCommand(func(a *writer, c *etcd.Revoke) error { return a.etcd(a.view).revoke(c.ID) }),
	grantedCommand(func(a *writer, c *etcd.KeepAlive) error { return a.etcd(a.view).lease(c.ID, acl.Write) }),
	grantedCommand(func(a *writer, c *etcd.TimeToLive) error {
		if c.Keys {
			return a.etcd(a.view).lease(c.ID, acl.Read)
		}
		return a.etcd(a.view).anyKey(acl.Read)
	}),
	grantedCommand(func(a *writer, _ *etcd.Compact) error { return a.CheckBelow(acl.EtcdKey, "", acl.Write) }),
	grantedCommand(func(a *writer, _ *etcd.SetAlarm) error { return a.CheckBelow(acl.EtcdKey, "", acl.Write) }),
	grantedCommand(func(a *writer, _ *etcd.Import) error { return a.checkImport() }),
	// Only servers send this command, and only for a lock key that the waiting client was allowed
	// to create.
	publicCommand[etcd.Abandon](),
	leaderCommand[etcd.Expire](),
	leaderCommand[etcd.Trim](),
}

var bridgeRules = []rule{
	needsRead[bridge.List](acl.Operator),

	command(func(a *writer, c *bridge.Set) error {
		if err := a.Check(acl.Operator, "", acl.Write); err != nil {
			return err
		}
		return a.rights.checkBridgeToken(a.view, &c.Definition)
	}),
	needsWrite[bridge.Delete](acl.Operator),
	leaderCommand[bridge.Report](),
	leaderCommand[bridge.SetClaims](),
}

var migrationRules = []rule{
	query(func(a reader, q *migration.Export) (filter, error) {
		return nil, a.checkMigration(q.Objects || q.Catalog)
	}),

	// Step and Import need write access, and a heartbeat never enters the log.
	grantedCommand(func(a *writer, _ *migration.Step) error { return a.checkMigration(true) }),
	grantedCommand(func(a *writer, _ *migration.Import) error { return a.checkMigration(true) }),
	grantedCommand(func(a *writer, c *migration.Heartbeat) error { return a.checkMigration(c.Record) }),
}

var sharedRules = []rule{
	filteredQuery(func(a reader, _ *shared.List) filter {
		return a.nodes(listFilter(func(n *shared.Node) bool { return a.node(n.Name) }))
	}),

	// The rule is the same as for a registration at an agent: the caller needs service:write on the
	// instance, and on any instance that it replaces. A command whose target does not exist passes,
	// and [state.View.Admit] then refuses it. The leader logs these commands only if they change
	// the state.
	grantedCommand((*writer).registerShared),
	grantedCommand(func(a *writer, c *shared.Move) error {
		if err := a.checkOwner(c.From.Name, c.Register.ServiceID); err != nil {
			return err
		}
		return a.registerShared(&c.Register)
	}),
	grantedCommand(func(a *writer, c *shared.Deregister) error {
		if c.OfCheck {
			return a.checkSharedCheck(c.Node, c.ID)
		}
		return a.checkSharedInstance(c.Node, c.ID)
	}),
	grantedCommand(func(a *writer, c *shared.Maintain) error { return a.checkSharedInstance(c.Row.Node, c.Row.ServiceID) }),
	grantedCommand(func(a *writer, c *shared.Report) error { return a.checkSharedCheck(c.Node, c.CheckID) }),
	// Only servers send these commands, on their own behalf.
	publicCommand[shared.Join](),
	publicCommand[shared.Results](),
	publicCommand[shared.DropReceipt](),
	leaderCommand[shared.Leave](),
	leaderCommand[shared.Expire](),
}

package state

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

var aclTable = table[*acl.Table, *acl.Txn]{
	field: func(v *View) **acl.Table { return &v.ACL },
	empty: acl.NewTable,
	rows:  (*acl.Table).Rows,
	begin: func(t *acl.Table, tx *Txn) *acl.Txn { return t.Txn(&tx.journal, tx.index) },
}.spec()

// ACL returns the transaction on ACL tokens, policies, roles and auth methods.
func (tx *Txn) ACL() *acl.Txn { return tx.open(aclTable).(*acl.Txn) }

var aclDomain = domain{
	table: aclTable,
	store: aclStore,
	rows: []rowDecl{
		row[acl.Policy]{
			kind: 80, since: 3, name: "ACLPolicy",
			indexes: func(r *acl.Policy) int {
				return indexEntries(3, len(r.Rules)/2+parsedRuleBytes*(1+strings.Count(r.Rules, "{")))
			},
		},
		row[acl.Role]{
			kind: 81, since: 3, name: "ACLRole",
			indexes: func(r *acl.Role) int { return indexEntries(2, 0) },
		},
		row[acl.Token]{
			kind: 82, since: 3, name: "ACLToken",
			indexes: func(r *acl.Token) int { return indexEntries(2, sha256.Size) },
		},
		row[acl.LastModified]{kind: 83, since: 3, name: "ACLMark", group: "Index"},
		row[acl.AuthMethod]{kind: 84, since: 3, name: "ACLAuthMethod"},
		row[acl.BindingRule]{kind: 85, since: 3, name: "ACLBindingRule"},
		row[acl.DeletedToken]{
			kind: 86, since: TokenRecordsVersion, name: "ACLDeletedToken",
			indexes: func(*acl.DeletedToken) int { return indexEntries(2, 2*sha256.Size) },
		},
	},
	commands: []commandDecl{
		command[acl.Install]{
			kind: 80, since: 3, applyMetric: "fsm.acl.token",
			apply: func(tx *Txn, c *acl.Install) Result { return outcome(tx.ACL().Install(c)) },
		},
		command[acl.Bootstrap]{
			kind: 81, since: 3, grows: never[acl.Bootstrap], applyMetric: "fsm.acl.token",
			validate: (*acl.Bootstrap).Validate,
			apply:    func(tx *Txn, c *acl.Bootstrap) Result { return aclResult(tx.ACL().Bootstrap(c)) },
		},
		command[acl.SetPolicy]{
			kind: 82, since: 3, applyMetric: "fsm.acl.policy", global: alwaysGlobal[acl.SetPolicy],
			validate: (*acl.SetPolicy).Validate,
			apply:    func(tx *Txn, c *acl.SetPolicy) Result { return aclResult(tx.ACL().SetPolicy(c)) },
		},
		command[acl.DeletePolicy]{
			kind: 83, since: 3, grows: never[acl.DeletePolicy], applyMetric: "fsm.acl.policy", global: alwaysGlobal[acl.DeletePolicy],
			apply: func(tx *Txn, c *acl.DeletePolicy) Result { return outcome(tx.ACL().DeletePolicy(c)) },
		},
		command[acl.SetRole]{
			kind: 84, since: 3, applyMetric: "fsm.acl.role", global: alwaysGlobal[acl.SetRole],
			validate: (*acl.SetRole).Validate,
			admit:    func(v *View, c *acl.SetRole) error { return v.ACL.CheckRoleName(&c.Role) },
			apply:    func(tx *Txn, c *acl.SetRole) Result { return aclResult(tx.ACL().SetRole(c)) },
		},
		command[acl.DeleteRole]{
			kind: 85, since: 3, grows: never[acl.DeleteRole], applyMetric: "fsm.acl.role", global: alwaysGlobal[acl.DeleteRole],
			apply: func(tx *Txn, c *acl.DeleteRole) Result { return outcome(tx.ACL().DeleteRole(c)) },
		},
		command[acl.SetToken]{
			kind: 86, since: 3, applyMetric: "fsm.acl.token",
			global: func(v *View, c *acl.SetToken) bool {
				if c.Create {
					return !c.Token.Local
				}
				return !isLocalToken(v, c.Token.Accessor)
			},
			validate: (*acl.SetToken).Validate,
			apply:    func(tx *Txn, c *acl.SetToken) Result { return aclResult(tx.ACL().SetToken(c)) },
		},
		command[acl.DeleteToken]{
			kind: 87, since: 3, grows: never[acl.DeleteToken], applyMetric: "fsm.acl.token",
			global: func(v *View, c *acl.DeleteToken) bool { return !isLocalToken(v, c.Accessor) },
			apply:  func(tx *Txn, c *acl.DeleteToken) Result { return outcome(tx.ACL().DeleteToken(c)) },
		},
		command[acl.DeleteExpired]{
			kind: 88, since: 3, applyMetric: "fsm.acl.token",
			apply: always(func(tx *Txn, c *acl.DeleteExpired) { tx.ACL().DeleteExpired(c) }),
		},
		command[acl.SetAuthMethod]{
			kind: 89, since: 3, applyMetric: "fsm.acl.authmethod",
			validate: (*acl.SetAuthMethod).Validate,
			apply:    func(tx *Txn, c *acl.SetAuthMethod) Result { return aclResult(tx.ACL().SetAuthMethod(c)) },
		},
		command[acl.DeleteAuthMethod]{
			kind: 90, since: 3, applyMetric: "fsm.acl.authmethod",
			apply: func(tx *Txn, c *acl.DeleteAuthMethod) Result { return outcome(tx.ACL().DeleteAuthMethod(c)) },
		},
		command[acl.SetBindingRule]{
			kind: 91, since: 3, applyMetric: "fsm.acl.bindingrule",
			validate: (*acl.SetBindingRule).Validate,
			admit:    func(v *View, c *acl.SetBindingRule) error { return v.ACL.CheckBindingRule(&c.Rule) },
			apply:    (*Txn).setBindingRule,
		},
		command[acl.DeleteBindingRule]{
			kind: 92, since: 3, applyMetric: "fsm.acl.bindingrule",
			apply: func(tx *Txn, c *acl.DeleteBindingRule) Result { return outcome(tx.ACL().DeleteBindingRule(c)) },
		},
		command[acl.Logout]{
			kind: 93, since: 3, grows: never[acl.Logout], applyMetric: "fsm.acl.token",
			global: func(v *View, c *acl.Logout) bool { return !isLocalToken(v, c.Accessor) },
			apply:  func(tx *Txn, c *acl.Logout) Result { return outcome(tx.ACL().Logout(c)) },
		},
		command[acl.Login]{
			kind: 94, since: 3, grows: func(*acl.Login) bool { return true },
			validate: (*acl.Login).Validate,
			apply:    notLogged[acl.Login],
		},
		command[acl.Replicate]{
			kind: 101, since: 6, applyMetric: "fsm.acl.token",
			apply: always(func(tx *Txn, c *acl.Replicate) { tx.ACL().Replicate(c) }),
		},
		command[acl.DescribeReplication]{
			kind: 102, since: 6, noRateLimit: true,
			returns: typed(103, func(tx *Txn, c *acl.DescribeReplication) (*acl.ReplicationStatus, error) {
				return nil, notLogged(tx, c).Err
			}),
		},
		command[acl.SyncReplication]{kind: 103, since: 6, noRateLimit: true, serversOnly: true, apply: notLogged[acl.SyncReplication]},
		command[acl.ResetReplication]{kind: 104, since: 6, apply: notLogged[acl.ResetReplication]},
	},
	queries: []queryDecl{
		query[acl.PolicyQuery, *acl.Policy]{
			kind: 80, response: 80,
			read: func(v *View, q *acl.PolicyQuery, w *mvcc.Watch) reply[*acl.Policy] {
				return single(v.ACL.Policy(q, w))
			},
		},
		query[acl.Policies, []*acl.Policy]{
			kind: 81, response: 81,
			read: func(v *View, q *acl.Policies, w *mvcc.Watch) reply[[]*acl.Policy] {
				return list(v.ACL.Policies(q, w))
			},
		},
		query[acl.RoleQuery, *acl.Role]{
			kind: 82, response: 82,
			read: func(v *View, q *acl.RoleQuery, w *mvcc.Watch) reply[*acl.Role] {
				return single(v.ACL.Role(q, w))
			},
		},
		query[acl.Roles, []*acl.Role]{
			kind: 83, response: 83,
			read: func(v *View, q *acl.Roles, w *mvcc.Watch) reply[[]*acl.Role] {
				return list(v.ACL.Roles(q, w))
			},
		},
		query[acl.TokenQuery, *acl.Token]{
			kind: 84, response: 84,
			read: func(v *View, q *acl.TokenQuery, w *mvcc.Watch) reply[*acl.Token] {
				return single(v.ACL.Token(q, w))
			},
		},
		query[acl.Tokens, []*acl.Token]{
			kind: 85, response: 85,
			read: func(v *View, q *acl.Tokens, w *mvcc.Watch) reply[[]*acl.Token] {
				return list(v.ACL.Tokens(q, w))
			},
		},
		query[acl.GrantsQuery, *acl.Granted]{
			kind: 86, response: 86, subscribe: true, rate: inClass[acl.GrantsQuery](upkeepClass),
			read: func(v *View, q *acl.GrantsQuery, _ *mvcc.Watch) reply[*acl.Granted] {
				return single(v.ACL.Granted(q))
			},
		},
		query[acl.AuthMethodQuery, *acl.AuthMethod]{
			kind: 88, response: 88,
			read: func(v *View, q *acl.AuthMethodQuery, w *mvcc.Watch) reply[*acl.AuthMethod] {
				return single(v.ACL.AuthMethod(q, w))
			},
		},
		query[acl.AuthMethods, []*acl.AuthMethod]{
			kind: 89, response: 89,
			read: func(v *View, q *acl.AuthMethods, w *mvcc.Watch) reply[[]*acl.AuthMethod] {
				return list(v.ACL.AuthMethods(q, w))
			},
		},
		query[acl.BindingRuleQuery, *acl.BindingRule]{
			kind: 90, response: 90,
			read: func(v *View, q *acl.BindingRuleQuery, w *mvcc.Watch) reply[*acl.BindingRule] {
				return single(v.ACL.BindingRule(q, w))
			},
		},
		query[acl.BindingRules, []*acl.BindingRule]{
			kind: 91, response: 91,
			read: func(v *View, q *acl.BindingRules, w *mvcc.Watch) reply[[]*acl.BindingRule] {
				return list(v.ACL.BindingRules(q, w))
			},
		},
		query[acl.ExportQuery, *acl.Export]{
			kind: 101, response: 101,
			read: func(v *View, q *acl.ExportQuery, w *mvcc.Watch) reply[*acl.Export] {
				export, index := v.ACL.Export(q, w)
				export.Cluster, export.Predecessor = v.aclCluster(), v.Predecessor()
				for _, i := range []*uint64{&export.PolicyIndex, &export.RoleIndex, &export.TokenIndex} {
					if *i != 0 {
						*i = v.WithIndex(QueryResult{Changed: *i}).Index // the index that clients see, also after a restore
					}
				}
				return single(export, index)
			},
		},
		query[acl.ResolveQuery, *acl.Resolved]{
			kind: 102, response: 102,
			// The response lacks the token's permissions here. Package enforce adds them.
			read: func(v *View, _ *acl.ResolveQuery, w *mvcc.Watch) reply[*acl.Resolved] {
				return single(&acl.Resolved{Cluster: v.aclCluster(), Predecessor: v.Predecessor()}, v.ACL.Index(w))
			},
		},
	},
}

// aclCluster returns the cluster ID by which secondary datacenters identify this state as their
// source of ACL replication. It returns "" until ACLs have been initialized.
func (v *View) aclCluster() string {
	if !v.ACL.Begun() {
		return ""
	}
	id := v.Cluster()
	return hex.EncodeToString(id[:])
}

func (tx *Txn) setBindingRule(c *acl.SetBindingRule) Result {
	if tx.version < TokenRecordsVersion { // the leaders of earlier releases did not check the rule
		if err := tx.base.ACL.CheckBindingRule(&c.Rule); err != nil {
			return outcome(err)
		}
	}
	return aclResult(tx.ACL().SetBindingRule(c))
}

// aclResult returns the result of a command that wrote an ACL object.
func aclResult(written *acl.Row, err error) Result {
	r := outcome(err)
	r.ACL = written
	return r
}

// alwaysGlobal is the value of command.global for a command on a policy or role.
func alwaysGlobal[C any](*View, *C) bool { return true }

func isLocalToken(v *View, accessor string) bool {
	token, _ := v.ACL.Token(&acl.TokenQuery{Accessor: accessor}, nil)
	return token != nil && token.Local
}

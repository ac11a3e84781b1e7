package state

import (
	"maps"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/lettercase"
	"github.com/muster-sd/muster/kv"
)

var migrationTable = table[*migration.Table, *migration.Txn]{
	field: func(v *View) **migration.Table { return &v.Migration },
	empty: migration.NewTable,
	rows:  (*migration.Table).Rows,
	begin: func(t *migration.Table, tx *Txn) *migration.Txn { return t.Txn(&tx.journal) },
}.spec()

func (tx *Txn) migration() *migration.Txn { return tx.open(migrationTable).(*migration.Txn) }

// migrationDomain holds the state of a migration from Consul. Each of its commands runs in a
// transaction of its own, so the view on which a transaction is based (tx.base) always has the
// current migration state.
var migrationDomain = domain{
	table: migrationTable,
	rows: []rowDecl{
		row[migration.Status]{kind: 8, since: 6, name: "Migration"},
		row[migration.Object]{
			kind: 9, since: 6, name: "MigrationMark", group: "Migration",
			indexes: func(r *migration.Object) int { return indexEntries(1, len(r.ID)) },
		},
	},
	commands: []commandDecl{
		command[migration.Step]{
			kind: 8, since: MigrationVersion,
			validate: (*migration.Step).Validate,
			admit: func(v *View, c *migration.Step) error {
				_, err := v.Migration.Status().After(c, v.KV, v.At)
				return err
			},
			returns: typed(8, (*Txn).stepMigration),
		},
		command[migration.Import]{
			kind: 9, since: MigrationVersion, applyMetric: "muster.migration.import",
			namedPorts: func(c *migration.Import) bool {
				return slices.ContainsFunc(c.Register, func(r health.Register) bool { return hasPorts(r.Service) })
			},
			validate: (*migration.Import).Validate,
			admit:    (*View).admitCopies,
			apply:    func(tx *Txn, c *migration.Import) Result { return outcome(tx.importCopies(c)) },
		},
		command[migration.Heartbeat]{
			kind: 10, since: MigrationVersion, noRateLimit: true,
			apply: notLogged[migration.Heartbeat],
		},
	},
	queries: []queryDecl{
		query[migration.Export, *migration.Contents]{kind: 8, response: 9, read: (*View).exportMigration},
	},
}

func (tx *Txn) stepMigration(c *migration.Step) (*migration.Status, error) {
	next, err := tx.base.Migration.Status().After(c, tx.base.KV, tx.at)
	if err != nil {
		return nil, err
	}
	tx.migration().SetStatus(next)
	switch c.Action {
	case migration.Undo:
		// Undo returns the keys to Consul, which has no TTLs on keys. Remove the TTLs, so that the
		// keys do not expire here either.
		for _, e := range tx.base.KV.WithTTL().Prefix(c.Prefix, nil) {
			tx.KV().Import(&kv.Set{Key: e.Key, Value: e.Value, Flags: e.Flags}, e.LockIndex)
		}
	case migration.Finish, migration.ForceFinish:
		tx.adoptCopies(c.Action == migration.Finish)
	}
	return &next, nil
}

// adoptCopies finishes a migration for the nodes that were copied from Consul. Copies of external
// nodes lose the metadata that marks them as copies, and become ordinary nodes. Copies of Consul
// agents' nodes are deleted if deleteAgents is true, and otherwise stay marked.
func (tx *Txn) adoptCopies(deleteAgents bool) {
	nodes, _ := tx.base.Catalog.Nodes(&catalog.Nodes{}, nil)
	for _, n := range nodes {
		switch {
		case tx.isOriginal(n):
		case tx.Health().Check(n.Name, migration.Mirror) == nil:
			own := *n
			own.Meta = nil
			if len(n.Meta) > 1 {
				own.Meta = maps.Clone(n.Meta)
				delete(own.Meta, migration.Mirror)
			}
			tx.Catalog().SetNode(own)
		case deleteAgents:
			tx.nodeGone(n.Name)
		}
	}
}

// isOriginal reports whether n is a node of this cluster, and not a copy from Consul. n may be nil.
// A node with a serfHealth check is original even if it is still marked as a copy, because a Muster
// agent that has just joined gets that check before it removes the mark.
func (tx *Txn) isOriginal(n *catalog.Node) bool {
	return n != nil && (n.Meta[migration.Mirror] != migration.FromConsul || tx.Health().Check(n.Name, health.SerfHealth) != nil)
}

func (v *View) admitCopies(c *migration.Import) error {
	for i := range c.Register {
		if err := v.admitRegister(&c.Register[i]); err != nil {
			return err
		}
	}
	return v.Migration.Admit(c)
}

func (tx *Txn) importCopies(c *migration.Import) error {
	if err := tx.base.Migration.Admit(c); err != nil {
		return err
	}
	tx.migration().RecordOwnership(c)
	tx.ACL().Import(&c.ACL)
	for _, k := range c.Keys {
		tx.KV().Import(&kv.Set{Key: k.Key, Value: k.Value, Flags: k.Flags}, k.LockIndex)
	}
	for _, key := range c.DeleteKeys {
		tx.KV().Delete(&kv.Delete{Key: key})
	}
	for _, r := range c.Register {
		if tx.isOriginal(tx.Catalog().Node(r.Node.Name)) || tx.isOriginal(tx.Catalog().NodeByID(r.Node.ID)) {
			continue
		}
		if err := tx.register(&r); err != nil {
			return err
		}
	}
	for _, d := range c.Deregister {
		if !tx.isOriginal(tx.Catalog().Node(d.Node)) {
			_ = tx.deregister(&d) // fails only for shared nodes, which are skipped above
		}
	}
	return tx.importQueries(c.Queries, c.DeleteQueries)
}

func (tx *Txn) importQueries(queries []prepared.Query, deleted []string) error {
	for _, id := range deleted {
		_ = tx.Prepared().Delete(id) // fails only if the query is missing
	}
	// If a previously imported query still has a name that one of these queries needs, it must have
	// been renamed in Consul. Delete it to free the name. The same migration pass imports it again
	// under its new name.
	for _, q := range queries {
		holder := tx.base.Prepared.Find(q.Name)
		if holder != nil && holder.ID != q.ID && lettercase.Equal(holder.Name, q.Name) && tx.base.Migration.IsImported(migration.Query, holder.ID) {
			_ = tx.Prepared().Delete(holder.ID)
		}
	}
	for _, q := range queries {
		if tx.Prepared().Update(q) != nil {
			if err := tx.Prepared().Create(q); err != nil {
				return err
			}
		}
	}
	return nil
}

func (v *View) exportMigration(q *migration.Export, _ *mvcc.Watch) reply[*migration.Contents] {
	out := &migration.Contents{Status: v.Migration.Status()}
	if q.Objects {
		out.Imported = v.Migration.Imported()
		out.Policies, _ = v.ACL.Policies(&acl.Policies{}, nil)
		out.Roles, _ = v.ACL.Roles(&acl.Roles{}, nil)
		out.Methods, _ = v.ACL.AuthMethods(&acl.AuthMethods{}, nil)
		out.Rules, _ = v.ACL.BindingRules(&acl.BindingRules{}, nil)
		out.Tokens, _ = v.ACL.Tokens(&acl.Tokens{}, nil)
		out.Queries, _ = v.Prepared.List(nil)
	}
	if q.Catalog {
		out.Nodes, _ = v.Catalog.Nodes(&catalog.Nodes{}, nil)
		out.Checks, _ = v.Health.StateChecks(v.Catalog, &health.StateChecks{State: health.AnyState}, nil)
		instances, _ := v.Catalog.Instances(&catalog.Instances{}, nil)
		for _, i := range instances {
			out.Services = append(out.Services, i.Service)
		}
	}
	return single(out, v.Index)
}

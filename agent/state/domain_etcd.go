package state

import (
	"errors"
	"slices"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/imports"
)

var etcdTable = table[*etcd.Table, *etcd.Txn]{
	field: func(v *View) **etcd.Table { return &v.Etcd },
	empty: etcd.NewTable,
	rows:  (*etcd.Table).Rows,
	begin: beginEtcd,

	noHistory: true,
}.spec()

func beginEtcd(t *etcd.Table, tx *Txn) *etcd.Txn {
	x := t.Txn(&tx.journal, tx.index, tx.at)
	if tx.base.Protocol() >= deletionsVersion {
		x.SkipDeleted()
	}
	return x
}

// Etcd returns the transaction on the etcd store.
func (tx *Txn) Etcd() *etcd.Txn { return tx.open(etcdTable).(*etcd.Txn) }

var etcdDomain = domain{
	table: etcdTable,
	store: etcdStore,
	rows: []rowDecl{
		row[etcd.Meta]{kind: 40, since: 6, name: "EtcdMeta"},
		row[etcd.Lease]{kind: 41, since: 6, name: "EtcdLease"},
		row[etcd.Version]{kind: 42, since: 6, name: "EtcdVersion", indexes: versionIndexes},
	},
	commands: []commandDecl{
		command[etcd.Write]{
			kind: 40, since: 6, serversOnly: true,
			validate: func(c *etcd.Write) error { return c.Op.Validate() },
			quota:    func(c *etcd.Write, q Quotas) (*int64, int64) { return &c.Quota, q.Etcd },
			grows:    func(c *etcd.Write) bool { return c.Op.Puts() },
			returns:  etcdResult((*etcd.Txn).Write),
		},
		command[etcd.Abandon]{
			kind: 75, since: 9, serversOnly: true, grows: never[etcd.Abandon],
			validate: func(c *etcd.Abandon) error { return c.Write().Op.Validate() },
			returns:  etcdResult((*etcd.Txn).Abandon),
		},
		command[etcd.Batch]{
			kind: 73, since: BatchVersion, serversOnly: true,
			validate: (*etcd.Batch).Validate,
			quota:    func(c *etcd.Batch, q Quotas) (*int64, int64) { return &c.Quota, q.Etcd },
			grows:    func(c *etcd.Batch) bool { return slices.ContainsFunc(c.Ops, etcd.Op.Puts) },
			returns: typed(73, func(tx *Txn, c *etcd.Batch) (*etcd.Batched, error) {
				if tx.Etcd().Importing() {
					return nil, imports.ErrInProgress
				}
				return tx.Etcd().Batch(c)
			}),
		},
		command[etcd.Grant]{
			kind: 41, since: 6, serversOnly: true, rate: inClass[etcd.Grant](sessionClass),
			validate: (*etcd.Grant).Validate,
			quota:    func(c *etcd.Grant, q Quotas) (*int64, int64) { return &c.Quota, q.Etcd },
			returns:  etcdResult((*etcd.Txn).Grant),
		},
		command[etcd.Revoke]{
			kind: 42, since: 6, grows: never[etcd.Revoke], rate: inClass[etcd.Revoke](sessionClass),
			returns: etcdResult((*etcd.Txn).Revoke),
		},
		command[etcd.Compact]{kind: 43, since: 6, grows: never[etcd.Compact], returns: etcdResult((*etcd.Txn).Compact)},
		command[etcd.SetAlarm]{kind: 44, since: 6, grows: never[etcd.SetAlarm], serversOnly: true, returns: etcdResult((*etcd.Txn).SetAlarm)},
		command[etcd.Expire]{
			kind: 45, since: 6,
			apply: always(func(tx *Txn, c *etcd.Expire) { tx.Etcd().Expire(c) }),
		},
		command[etcd.Trim]{
			kind: 46, since: 6,
			apply: always(func(tx *Txn, c *etcd.Trim) { tx.Etcd().Trim(c) }),
		},
		command[etcd.KeepAlive]{kind: 47, since: 6, renewal: true, noRateLimit: true, admit: etcdOpen[etcd.KeepAlive], returns: etcdLeaseTime[etcd.KeepAlive]()},
		command[etcd.TimeToLive]{kind: 70, since: 6, renewal: true, admit: etcdOpen[etcd.TimeToLive], returns: etcdLeaseTime[etcd.TimeToLive]()},
		command[etcd.Import]{
			kind: 71, since: 6,
			admit: func(_ *View, c *etcd.Import) error {
				if c.Root != "" {
					return errors.New("only a ZooKeeper import takes a Root")
				}
				return c.Validate()
			},
			quota: func(c *etcd.Import, q Quotas) (*int64, int64) { return &c.Quota, q.Etcd },
			apply: func(tx *Txn, c *etcd.Import) Result { return outcome(tx.Etcd().Import(c)) },
		},
	},
	queries: []queryDecl{
		query[etcd.Read, *etcd.Result]{
			kind: 40, response: 40,
			validate: func(q *etcd.Read) error { return q.Op.Validate() },
			read: func(v *View, q *etcd.Read, w *mvcc.Watch) reply[*etcd.Result] {
				if err := etcdOpen(v, q); err != nil {
					return reply[*etcd.Result]{err: err}
				}
				result, err := v.Etcd.Read(q)
				return singleOrError(result, v.Etcd.Meta(w).Index, err)
			},
		},
		query[etcd.KeysQuery, *etcd.KeyPage]{
			kind: 41, response: 41,
			read: func(v *View, q *etcd.KeysQuery, w *mvcc.Watch) reply[*etcd.KeyPage] {
				return single(v.Etcd.Keys(q, w))
			},
		},
		query[etcd.KeyQuery, *etcd.Version]{
			kind: 42, response: 42,
			read: func(v *View, q *etcd.KeyQuery, w *mvcc.Watch) reply[*etcd.Version] {
				// Never mark the reply as missing (empty). For a missing result, [View.Changed] would
				// consult the history, which does not include the etcd store.
				version, index, err := v.Etcd.Key(q, w)
				return reply[*etcd.Version]{value: version, changed: index, err: err}
			},
		},
		query[etcd.LeasesQuery, *etcd.LeasePage]{
			kind: 43, response: 43,
			read: func(v *View, q *etcd.LeasesQuery, w *mvcc.Watch) reply[*etcd.LeasePage] {
				return single(v.Etcd.Leases(q, w))
			},
		},
		query[etcd.StatusQuery, *etcd.Status]{
			kind: 44, response: 44,
			read: func(v *View, _ *etcd.StatusQuery, w *mvcc.Watch) reply[*etcd.Status] {
				return single(v.Etcd.Status(w))
			},
		},
		query[etcd.HashQuery, *etcd.Hash]{
			kind: 45, response: 45,
			read: func(v *View, q *etcd.HashQuery, w *mvcc.Watch) reply[*etcd.Hash] {
				hash, err := v.Etcd.Hash(q)
				return singleOrError(hash, v.Etcd.Meta(w).Index, err)
			},
		},
		query[etcd.ImportQuery, *imports.Page]{
			kind: 71, response: 71,
			read: func(v *View, q *etcd.ImportQuery, w *mvcc.Watch) reply[*imports.Page] {
				return single(v.Etcd.Imported(q, w))
			},
		},
	},
}

// versionIndexes estimates the memory of the index entries for one version of an etcd key. A
// version is stored under an additional map key once a newer version replaces it, so the estimate
// includes half the length of the key.
func versionIndexes(v *etcd.Version) int {
	n := indexEntries(2, 40+len(v.Key)/2)
	if v.Lease != 0 {
		n += indexEntries(1, len(v.Key)) / 2 // only a key's newest version is in the lease index
	}
	return n
}

func etcdResult[C any](apply func(*etcd.Txn, *C) (*etcd.Result, error)) typedApply[C] {
	return typed(40, func(tx *Txn, c *C) (*etcd.Result, error) {
		if tx.Etcd().Importing() {
			return nil, imports.ErrInProgress
		}
		return apply(tx.Etcd(), c)
	})
}

// etcdLeaseTime declares a command that returns the remaining time of a lease. The leader answers
// it from its own lease timers, without a log entry.
func etcdLeaseTime[C any]() typedApply[C] {
	return typedApply[C]{newResponse[*etcd.LeaseTime](47, nil), notLogged[C]}
}

// etcdOpen returns an error while an import into the etcd store is in progress, because the store
// then rejects clients.
func etcdOpen[R any](v *View, _ *R) error {
	if v.Etcd.Importing() {
		return imports.ErrInProgress
	}
	return nil
}

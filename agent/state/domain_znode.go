package state

import (
	"crypto/subtle"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/imports"
	"github.com/muster-sd/muster/kv/znode"
)

var znodeTable = table[*znode.Table, *znode.Txn]{
	field: func(v *View) **znode.Table { return &v.Znodes },
	empty: znode.NewTable,
	rows:  (*znode.Table).Rows,
	begin: func(t *znode.Table, tx *Txn) *znode.Txn { return t.Txn(&tx.journal, tx.index, tx.at) },

	noHistory: true,
}.spec()

// Znodes returns the transaction on the ZooKeeper tree and its sessions.
func (tx *Txn) Znodes() *znode.Txn { return tx.open(znodeTable).(*znode.Txn) }

var znodeDomain = domain{
	table: znodeTable,
	store: znodeStore,
	rows: []rowDecl{
		row[znode.Node]{kind: 32, since: 6, name: "Znode", indexes: znodeIndexes},
		row[znode.Session]{kind: 33, since: 6, name: "ZooKeeperSession"},
		row[znode.Counter]{kind: 34, since: 6, name: "ZooKeeperCounter", group: "Index"},
	},
	commands: []commandDecl{
		command[znode.Write]{
			kind: 32, since: 6, grows: never[znode.Write], serversOnly: true,
			quota:   func(c *znode.Write, q Quotas) (*int64, int64) { return &c.Quota, q.ZooKeeper },
			returns: typed(36, func(tx *Txn, c *znode.Write) (*znode.Written, error) { return tx.Znodes().Write(c), nil }),
		},
		command[znode.Connect]{
			kind: 33, since: 6, grows: never[znode.Connect], serversOnly: true, rate: inClass[znode.Connect](sessionClass),
			noRateLimitIf: func(v *View, c *znode.Connect) bool { return ownsSession(v, c.ID, c.PasswordHash) },
			admit: func(v *View, c *znode.Connect) error {
				if v.Znodes.Importing() { // reject before the log, or client retries would fill it
					return imports.ErrInProgress
				}
				return c.Validate()
			},
			returns: typed(37, func(tx *Txn, c *znode.Connect) (*znode.SessionRef, error) { return tx.Znodes().Connect(c) }),
		},
		command[znode.Close]{
			kind: 34, since: 6, grows: never[znode.Close], serversOnly: true, rate: inClass[znode.Close](sessionClass),
			noRateLimitIf: func(v *View, c *znode.Close) bool { return ownsSession(v, c.Session.ID, c.PasswordHash) },
			returns:       typed(36, func(tx *Txn, c *znode.Close) (*znode.Written, error) { return tx.Znodes().Close(c), nil }),
		},
		command[znode.Renew]{
			kind: 35, since: 6, renewal: true, serversOnly: true, noRateLimit: true,
			returns: typed(38, func(tx *Txn, c *znode.Renew) (*znode.Renewed, error) { return nil, notLogged(tx, c).Err }),
		},
		command[znode.Expire]{
			kind: 36, since: 6,
			apply: always(func(tx *Txn, c *znode.Expire) { tx.Znodes().Expire(c) }),
		},
		command[znode.End]{
			kind: 74, since: 8, grows: never[znode.End],
			apply: func(tx *Txn, c *znode.End) Result { return Result{OK: tx.Znodes().End(c)} },
		},
		command[znode.Reap]{
			kind: 37, since: 6,
			apply: always(func(tx *Txn, c *znode.Reap) { tx.Znodes().Reap(c) }),
		},
		command[znode.Import]{
			kind: 72, since: 6,
			admit: func(_ *View, c *znode.Import) error { return c.Validate() },
			quota: func(c *znode.Import, q Quotas) (*int64, int64) { return &c.Quota, q.ZooKeeper },
			apply: func(tx *Txn, c *znode.Import) Result { return outcome(tx.Znodes().Import(c)) },
		},
	},
	// These queries never mark a reply as missing. For a missing result, [View.Changed] would consult
	// the history, which does not include the ZooKeeper store.
	queries: []queryDecl{
		query[znode.Get, *znode.Node]{
			kind: 32, response: 32,
			validate: (*znode.Get).Validate,
			read: func(v *View, q *znode.Get, w *mvcc.Watch) (r reply[*znode.Node]) {
				r.value, r.changed, r.err = v.Znodes.Get(q, w)
				return r
			},
		},
		query[znode.Children, *znode.ChildPage]{
			kind: 33, response: 33,
			validate: func(q *znode.Children) error { return q.Parent.Validate() },
			read: func(v *View, q *znode.Children, w *mvcc.Watch) (r reply[*znode.ChildPage]) {
				r.value, r.changed, r.err = v.Znodes.Children(q, w)
				return r
			},
		},
		query[znode.Sessions, *znode.SessionPage]{
			kind: 34, response: 34,
			read: func(v *View, q *znode.Sessions, w *mvcc.Watch) reply[*znode.SessionPage] {
				return single(v.Znodes.Sessions(q, w))
			},
		},
		query[znode.StatusQuery, *znode.Status]{
			kind: 35, response: 35,
			read: func(v *View, _ *znode.StatusQuery, w *mvcc.Watch) reply[*znode.Status] {
				return single(v.Znodes.Status(w))
			},
		},
		query[znode.ImportQuery, *imports.Page]{
			kind: 72, response: 71,
			read: func(v *View, q *znode.ImportQuery, w *mvcc.Watch) reply[*imports.Page] {
				return single(v.Znodes.Imported(q, w))
			},
		},
	},
}

// ownsSession reports whether a ZooKeeper session exists and has the given password. The commands
// that resume or close such a session are exempt from the rate limit, because without them a client
// would lose its session or leave its locks behind.
func ownsSession(v *View, id int64, passwordHash []byte) bool {
	found := v.Znodes.Session(id)
	return found != nil && subtle.ConstantTimeCompare(found.PasswordHash, passwordHash) == 1
}

func znodeIndexes(n *znode.Node) int {
	if n.Owner != 0 || n.TTL != 0 || n.Container {
		return indexEntries(2, 2*len(n.Path))
	}
	return indexEntries(1, len(n.Path))
}

// ZnodeObserver receives every published version of the ZooKeeper tree, in order. Its methods must
// not block, because no log entry is applied while they run.
type ZnodeObserver interface {
	// Changed receives the next version and the events that led to it.
	Changed(t *znode.Table, events []znode.Event)
	// Replaced receives a version that does not derive from the previous version, as after a
	// snapshot was loaded. No events describe the difference.
	Replaced(t *znode.Table)
}

// ObserveZnodes sets the machine's only observer and passes it the current tree.
func (m *Machine) ObserveZnodes(o ZnodeObserver) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.znodeObserver = o
	o.Replaced(m.View().Znodes)
}

// publishZnodes passes the ZooKeeper changes of a published batch to the observer. The caller must
// hold m.mu.
func (m *Machine) publishZnodes(b *batch) {
	if m.znodeObserver == nil {
		return
	}
	var events []znode.Event
	changed := false
	for _, tx := range b.done[b.earlierEpochs:] {
		for _, o := range tx.opened {
			if x, ok := o.txn.(*znode.Txn); ok {
				events, changed = append(events, x.Events()...), true
			}
		}
	}
	if changed {
		m.znodeObserver.Changed(b.view.Znodes, events)
	}
}

package state

import (
	"errors"
	"fmt"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

var kvTable = table[kv.Table, *kv.Txn]{
	field:   func(v *View) *kv.Table { return &v.KV },
	empty:   kv.NewTable,
	rows:    kv.Table.Rows,
	begin:   beginKV,
	advance: (*kv.Txn).Continue,
}.spec()

// deletionsVersion is the protocol version that introduced [kv.Txn.KeepPrefixIndexes] and
// [etcd.Txn.SkipDeleted].
const deletionsVersion = 12

func beginKV(t kv.Table, tx *Txn) *kv.Txn {
	x := t.Txn(&tx.journal, tx.index, tx.at)
	if tx.base.Protocol() >= deletionsVersion {
		x.KeepPrefixIndexes()
	}
	return x
}

// KV returns the transaction on the KV store.
func (tx *Txn) KV() *kv.Txn { return tx.open(kvTable).(*kv.Txn) }

var kvDomain = domain{
	table: kvTable,
	store: kvStore,
	rows: []rowDecl{
		row[kv.Entry]{kind: 16, name: "KV", group: "KVS", indexes: entryIndexes},
		row[kv.Tombstone]{kind: 17, name: "KVTombstone", group: "Tombstone", reclaimable: true},
		row[kv.LastModified]{kind: 18, name: "KVMark", group: "Index"},
		row[kv.Delay]{
			kind: 19, since: 4, name: "KVLockDelay",
			indexes: func(r *kv.Delay) int { return indexEntries(2, len(r.Key)) },
		},
	},
	commands: []commandDecl{
		command[kv.Set]{
			kind: 16, since: 1, metric: "kvs.apply", applyMetric: "fsm.kvs", sharesTxn: true,
			rate:  func(c *kv.Set) RateShare { return keyShare(c.Key) },
			apply: always(func(tx *Txn, c *kv.Set) { tx.KV().Set(c) }),
		},
		command[kv.CAS]{
			kind: 17, since: 1, metric: "kvs.apply", applyMetric: "fsm.kvs",
			apply: func(tx *Txn, c *kv.CAS) Result { return Result{OK: tx.KV().CAS(c)} },
		},
		command[kv.Delete]{
			kind: 18, since: 1, grows: never[kv.Delete], metric: "kvs.apply", applyMetric: "fsm.kvs", sharesTxn: true,
			apply: always(func(tx *Txn, c *kv.Delete) { tx.KV().Delete(c) }),
		},
		command[kv.DeleteCAS]{
			kind: 19, since: 1, grows: never[kv.DeleteCAS], metric: "kvs.apply", applyMetric: "fsm.kvs",
			apply: func(tx *Txn, c *kv.DeleteCAS) Result { return Result{OK: tx.KV().DeleteCAS(c)} },
		},
		command[kv.DeleteTree]{
			kind: 20, since: 1, grows: never[kv.DeleteTree], metric: "kvs.apply", applyMetric: "fsm.kvs",
			apply: always(func(tx *Txn, c *kv.DeleteTree) { tx.KV().DeleteTree(c) }),
		},
		command[kv.Reap]{
			kind: 21, since: 1, applyMetric: "fsm.tombstone",
			apply: always(func(tx *Txn, c *kv.Reap) { tx.KV().Reap(c) }),
		},
		command[kv.Write]{
			kind: 22, since: 4, metric: "kvs.apply", applyMetric: "fsm.kvs",
			rate:     func(c *kv.Write) RateShare { return keyShare(c.Op.Key) },
			validate: validateWrite,
			apply:    (*Txn).write,
		},
		command[kv.Expire]{
			kind: 23, since: 4, applyMetric: "fsm.kvs",
			apply: always(func(tx *Txn, c *kv.Expire) { tx.KV().Expire(c) }),
		},
		command[kv.EndDelays]{
			kind: 28, since: RestoreVersion, applyMetric: "fsm.kvs",
			apply: always(func(tx *Txn, c *kv.EndDelays) { tx.KV().EndDelays(c) }),
		},
	},
	queries: []queryDecl{
		query[kv.Get, *kv.Entry]{
			kind: 16, response: 16, clientCache: true,
			rate: func(q *kv.Get) RateShare {
				if q.Key == "" { // agents read the empty key to probe for a leader
					return RateShare{Class: upkeepClass}
				}
				return keyShare(q.Key)
			},
			read: func(v *View, q *kv.Get, w *mvcc.Watch) reply[*kv.Entry] {
				return single(v.KV.Get(q, w))
			},
			decode: decodeRow[kv.Entry],
		},
		query[kv.List, []*kv.Entry]{
			kind: 17, response: 17,
			read: func(v *View, q *kv.List, w *mvcc.Watch) reply[[]*kv.Entry] {
				return list(v.KV.List(q, w))
			},
		},
		query[kv.Keys, []string]{
			kind: 18, response: 18,
			read: func(v *View, q *kv.Keys, w *mvcc.Watch) reply[[]string] {
				return list(v.KV.Keys(q, w))
			},
		},
		query[kv.Locks, []*kv.Lock]{
			kind: 19, response: 19,
			read: func(v *View, _ *kv.Locks, w *mvcc.Watch) reply[[]*kv.Lock] {
				return list(v.locks(w))
			},
		},
		query[kv.History, *kv.Told]{
			kind: 20, response: 20,
			read: func(v *View, q *kv.History, w *mvcc.Watch) reply[*kv.Told] {
				return single(v.keyHistory(q, w))
			},
		},
	},
}

// operateKey executes a KV operation of a transaction. Locking requires an existing
// session.
func (tx *Txn) operateKey(o *kv.TxnOp) ([]*kv.Entry, error) {
	if o.Verb == kv.VerbLock || o.Verb == kv.VerbUnlock {
		if o.Session == "" {
			return nil, fmt.Errorf("missing session")
		}
		if o.Verb == kv.VerbLock && tx.Sessions().Session(o.Session) == nil {
			return nil, fmt.Errorf("invalid session %q", o.Session)
		}
	}
	return tx.KV().Do(o)
}

func validateWrite(c *kv.Write) error {
	foldUUID(&c.Op.Session)
	return c.Validate()
}

// write applies a [kv.Write]. Locking with an unknown session is an error. Unlocking with an
// unknown session only returns false, because the session may just have expired.
func (tx *Txn) write(c *kv.Write) Result {
	locks := c.Op.Verb == kv.VerbLock || c.Op.Verb == kv.VerbUnlock
	if locks && tx.Sessions().Session(c.Op.Session) == nil {
		switch {
		case c.Op.Session == "":
			return outcome(errors.New("raft apply failed: missing session"))
		case c.Op.Verb == kv.VerbLock:
			return outcome(fmt.Errorf("raft apply failed: invalid session %q", c.Op.Session))
		}
		// An unlock with an unknown session returns false. Earlier releases refuse such a log
		// entry, which leaves their view's index unchanged. Discard the transaction to reach the
		// same state.
		tx.discarded = true
		return Result{}
	}
	done, fence := tx.KV().Write(c)
	return Result{OK: done, Fence: fence}
}

// locks returns the locked keys, with their acquisition times if the history has them.
func (v *View) locks(w *mvcc.Watch) ([]*kv.Lock, uint64) {
	locks, index := v.KV.Locks(w)
	for _, l := range locks {
		if v.history == nil {
			break
		}
		if then, err := v.history.At(l.FencingToken); err == nil && then.Index == l.FencingToken {
			l.Since = then.At
		}
	}
	return locks, index
}

func entryIndexes(e *kv.Entry) int {
	n := indexEntries(1, 0)
	if e.Session != "" {
		n += indexEntries(1, len(e.Session)+len(e.Key))
	}
	if e.TTL != 0 {
		n += indexEntries(1, 0)
	}
	return n
}

package etcd

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Txn applies one command to a [Table]. It must be dropped if the command fails.
type Txn struct {
	base  *Table
	index uint64
	at    int64

	meta                          mvcc.Txn[*Meta]
	history, live, deleted, older mvcc.Txn[*Version]
	leases                        mvcc.Txn[*Lease]
	attached                      mvcc.Txn[struct{}]
	usage                         usage

	next     Meta   // the new Meta row, which save stores
	position uint32 // number of versions written since the last save

	skipDeleted bool
}

// Txn starts a transaction for a Raft index and the leader's time in Unix milliseconds.
// It records changed rows in j.
func (t *Table) Txn(j *mvcc.Journal, index uint64, at int64) *Txn {
	return &Txn{
		base: t, index: index, at: at, usage: t.usage, next: t.Meta(nil),
		meta: *t.meta.Txn(j), history: *t.history.Txn(j), leases: *t.leases.Txn(j),
		live: *t.live.Txn(nil), deleted: *t.deleted.Txn(nil), older: *t.older.Txn(nil), attached: *t.attached.Txn(nil),
	}
}

// SkipDeleted makes operations on the current revision visit only existing keys. By default they
// also visit deleted keys, which count toward maxScannedKeys. Log entries of earlier releases need
// that default, so that they have the same outcome when they are replayed.
func (x *Txn) SkipDeleted() { x.skipDeleted = true }

// Commit returns the next version of the table.
func (x *Txn) Commit() *Table {
	return &Table{
		meta: x.meta.Commit(), history: x.history.Commit(), leases: x.leases.Commit(),
		keyIndex: keyIndex{x.live.Commit(), x.deleted.Commit(), x.older.Commit()},
		attached: x.attached.Commit(), usage: x.usage,
	}
}

// Notify wakes the watchers of changed rows.
func (x *Txn) Notify() {
	x.meta.Notify()
	x.live.Notify()
	x.leases.Notify()
	x.attached.Notify()
}

// Load applies a change to one stored row: it inserts the row after or, if after is nil, deletes
// the row before. The caller must load versions in the order of [Table.Rows]. Load reports whether
// the row's type belongs to this table.
func (x *Txn) Load(before, after any) bool {
	switch row := cmp.Or(after, before).(type) {
	case *Meta:
		x.next = *row
		mvcc.Load(&x.meta, "", row, after != nil)
	case *Lease:
		x.removeLease(row.ID)
		if after != nil {
			x.insertLease(row)
		}
	case *Version:
		if after != nil {
			x.insert(row)
		} else {
			x.remove(row)
		}
	default:
		return false
	}
	return true
}

// keys returns the transaction's current index by key. The result is valid only until the
// transaction's next change.
func (x *Txn) keys() keyIndex { return keyIndex{x.live.Peek(), x.deleted.Peek(), x.older.Peek()} }

// save stores the Meta row and ends the current revision.
func (x *Txn) save() {
	x.next.Index, x.position = x.index, 0
	x.meta.Set("", new(x.next))
}

// write records v as a change in the current revision. The first write after a save starts a new
// revision.
func (x *Txn) write(v *Version) {
	if x.position == 0 {
		x.next.Revision++
	}
	v.ModRevision, v.Position, v.Index, v.At = x.next.Revision, x.position, x.index, x.at
	if v.Version == 1 {
		v.CreateRevision = v.ModRevision
	}
	x.position++
	if x.insert(v) {
		x.next.LeaseIndex = x.index
	}
}

// insert makes v the newest version of its key, and reports whether the key's lease changed.
func (x *Txn) insert(v *Version) bool {
	x.history.Set(historyKey(v.ModRevision, v.Position), v)
	x.usage.bytes += v.cost()
	to, from := &x.deleted, &x.live
	if !v.Deleted() {
		to, from = from, to
		x.usage.keys++
	}
	old, ok := to.Set(v.Key, v)
	if !ok {
		old, ok = from.Delete(v.Key)
	}
	var oldLease int64
	if ok {
		x.older.Set(olderKey(old.Key, old.ModRevision, old.Position), old)
		oldLease = old.Lease
		if !old.Deleted() {
			x.usage.keys--
		}
	}
	if oldLease == v.Lease {
		return false
	}
	if oldLease != 0 {
		x.attached.Delete(leaseKey(oldLease) + v.Key)
	}
	if v.Lease != 0 {
		x.attached.Set(leaseKey(v.Lease)+v.Key, struct{}{})
	}
	return true
}

// remove removes a superseded version or a tombstone.
func (x *Txn) remove(v *Version) {
	x.history.Delete(historyKey(v.ModRevision, v.Position))
	x.usage.bytes -= v.cost()
	if _, ok := x.older.Delete(olderKey(v.Key, v.ModRevision, v.Position)); !ok {
		x.live.Delete(v.Key)
		x.deleted.Delete(v.Key)
	}
}

// checkSpace returns ErrNoSpace if the store has reached its quota or has a NOSPACE alarm. It
// ignores the size of the pending write, so the write that crosses the quota succeeds. Being full
// is therefore a state of the store, which alarms and metrics can report.
func (x *Txn) checkSpace() error {
	alarmed := slices.ContainsFunc(x.next.Alarms, func(a Alarm) bool { return a.Type == NoSpace })
	if alarmed || x.usage.bytes >= x.next.Quota {
		return ErrNoSpace
	}
	return nil
}

// SetAlarm is the command that raises or clears an alarm.
type SetAlarm struct {
	Alarm  Alarm `codec:"Alarm"`
	Active bool  `codec:"Active"`
}

// SetAlarm raises or clears an alarm. The result's Count is 0 if c clears an alarm that was not
// active, and 1 otherwise.
func (x *Txn) SetAlarm(c *SetAlarm) (*Result, error) {
	alarms := slices.Clone(x.next.Alarms)
	switch at := slices.Index(alarms, c.Alarm); {
	case at < 0 && !c.Active:
		return &Result{Revision: x.next.Revision}, nil
	case at < 0 && len(alarms) >= maxAlarms:
		return nil, tooLarge("the limit of %d active alarms is reached; disarm some first", maxAlarms)
	case at < 0:
		x.next.Alarms = append(alarms, c.Alarm)
	case !c.Active:
		x.next.Alarms = slices.Concat(alarms[:at], alarms[at+1:])
	}
	x.save()
	return &Result{Revision: x.next.Revision, Count: 1}, nil
}

// ContinueAt moves the store to a higher revision and compacts up to it, which cancels all
// watches. Leases get a new creation index, which restarts their TTL.
func (x *Txn) ContinueAt(revision int64) {
	m := &x.next
	m.Revision = revision
	m.Floor, m.Trimming, m.Cursor = m.Revision, m.Revision, ""
	m.CompactIndex, m.LeaseIndex = x.index, x.index
	for _, l := range x.base.leases.From("") {
		x.removeLease(l.ID)
		x.insertLease(&Lease{ID: l.ID, TTL: l.TTL, CreateIndex: x.index})
	}
	x.save()
}

package etcd

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/kv/mvcc"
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

	next     Meta   // stored by save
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

// SkipDeleted makes operations on the current revision visit only existing keys. Otherwise deleted
// keys count against the limit of a transaction, as they must in the log entries of earlier releases.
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

// Load inserts after or, if after is nil, deletes before. Versions must be loaded in the
// order of [Table.Rows]. It reports whether the row type belongs to this table.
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

// keys returns the index as it is until the next change.
func (x *Txn) keys() keyIndex { return keyIndex{x.live.Peek(), x.deleted.Peek(), x.older.Peek()} }

// save stores the Meta row and ends the current revision.
func (x *Txn) save() {
	x.next.Index, x.position = x.index, 0
	x.meta.Set("", new(x.next))
}

// write adds a version to the current revision, which the first write starts.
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

// checkSpace returns an error if the store may not grow. The write that crosses the quota
// succeeds, so being full is a property of the store, which alarms and metrics can report.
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

// SetAlarm applies c. The result's Count is 1 if the alarm is or was active.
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

// restoreGap separates the revisions before and after a restore.
const restoreGap = 1 << 32

// Rehome prepares a restored store to replace current. It continues well above the revisions of
// both, and not below the index of this change. It does nothing if neither store is in use.
func (x *Txn) Rehome(current *Table) {
	if x.base.InUse() || current.InUse() {
		x.ContinueAt(max(max(x.next.Revision, current.Revision())+restoreGap, int64(x.index)))
	}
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

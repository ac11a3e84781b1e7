package etcd

import (
	"iter"
	"strings"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Grant is the command that creates a lease. It returns a [Result].
type Grant struct {
	ID  int64 `codec:"ID"`
	TTL int64 `codec:"TTL"`
	// Quota is the size limit of the store in bytes, which the leader copies from its
	// configuration.
	Quota int64 `codec:"Quota"`
}

// Revoke is the command that deletes a lease and its keys. It returns a [Result].
type Revoke struct {
	ID int64 `codec:"ID"`
}

// Expire is the command with which the leader revokes expired leases. It skips a lease whose ID has
// since been reused for a new lease.
type Expire struct {
	Leases []Lease `codec:"Leases"`
}

// KeepAlive is the command that restarts a lease's TTL. The leader executes it without a
// log entry and returns a [LeaseTime].
type KeepAlive struct {
	ID int64 `codec:"ID"`
}

// TimeToLive is the command that asks the leader for a lease's remaining time. Like [KeepAlive], it
// returns a [LeaseTime] and needs no log entry, but it leaves the deadline unchanged.
type TimeToLive struct {
	ID int64 `codec:"ID"`
	// Keys requests the keys that are attached to the lease as well.
	Keys bool `codec:"Keys,omitempty"`
}

// LeaseTime describes a lease as the leader sees it.
type LeaseTime struct {
	Revision int64 `codec:"Revision"`
	// Granted and Remaining are in seconds. Granted is zero if the lease does not exist.
	Granted   int64    `codec:"Granted"`
	Remaining int64    `codec:"Remaining"`
	Keys      []string `codec:"Keys"`
}

// Duration returns the lease's TTL.
func (l Lease) Duration() time.Duration { return time.Duration(l.TTL) * time.Second }

// Validate validates c and raises its TTL to the minimum.
func (c *Grant) Validate() error {
	switch {
	case c.ID == 0:
		return invalid("the lease ID must not be zero")
	case c.TTL > maxLeaseTTL:
		return ErrLeaseTTL
	}
	c.TTL = max(c.TTL, minLeaseTTL)
	return nil
}

// Lease returns a lease, or nil.
func (t *Table) Lease(id int64) *Lease {
	l, _ := t.leases.Get(leaseKey(id), nil)
	return l
}

// LeaseTTLs yields every lease with its TTL. Creating or deleting a lease wakes w. During an import
// it yields nothing, so that no lease expires.
func (t *Table) LeaseTTLs(w *mvcc.Watch) iter.Seq2[Lease, time.Duration] {
	return func(yield func(Lease, time.Duration) bool) {
		if t.Importing() {
			t.Meta(w)
			return
		}
		t.leases.Prefix("", w)(func(_ string, l *Lease) bool { return yield(*l, l.Duration()) })
	}
}

// LeaseKeys yields the keys of a lease in order.
func (t *Table) LeaseKeys(id int64) iter.Seq[string] {
	return func(yield func(string) bool) {
		prefix := leaseKey(id)
		t.attached.Prefix(prefix, nil)(func(key string, _ struct{}) bool { return yield(key[len(prefix):]) })
	}
}

// NextLeaseKey returns the first key of a lease that is not less than start.
func (t *Table) NextLeaseKey(id int64, start string) (string, bool) {
	prefix := leaseKey(id)
	for key := range t.attached.From(prefix + start) {
		return strings.CutPrefix(key, prefix)
	}
	return "", false
}

// Grant creates a lease. It fails if the store is full or the ID is in use.
func (x *Txn) Grant(c *Grant) (*Result, error) {
	x.next.Quota = c.Quota
	if err := x.checkSpace(); err != nil {
		return nil, err
	}
	if x.base.Lease(c.ID) != nil {
		return nil, ErrLeaseExists
	}
	x.insertLease(&Lease{ID: c.ID, TTL: c.TTL, CreateIndex: x.index})
	x.next.LeaseIndex = x.index
	x.save()
	return &Result{Revision: x.next.Revision}, nil
}

// Revoke deletes a lease and the keys that are attached to it.
func (x *Txn) Revoke(c *Revoke) (*Result, error) {
	if x.base.Lease(c.ID) == nil {
		return nil, ErrLeaseNotFound
	}
	x.revoke(c.ID)
	return &Result{Revision: x.next.Revision}, nil
}

// Expire revokes the leases of c that are still stored unchanged. The deletion of each lease's keys
// gets its own revision.
func (x *Txn) Expire(c *Expire) {
	for _, l := range c.Leases {
		if stored, ok := x.leases.Get(leaseKey(l.ID)); ok && *stored == l {
			x.revoke(l.ID)
		}
	}
}

func (x *Txn) revoke(id int64) {
	for key := range x.base.LeaseKeys(id) {
		x.write(&Version{Key: key})
	}
	x.removeLease(id)
	x.next.LeaseIndex = x.index
	x.save()
}

func (x *Txn) insertLease(l *Lease) {
	x.leases.Set(leaseKey(l.ID), l)
	x.usage.bytes += RowOverhead
}

func (x *Txn) removeLease(id int64) {
	if _, ok := x.leases.Delete(leaseKey(id)); ok {
		x.usage.bytes -= RowOverhead
	}
}

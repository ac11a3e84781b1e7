package enforce

import (
	"cmp"
	"slices"
	"sort"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/etcd"
)

// etcdRequest authorizes one request to the etcd store. A range is allowed or denied as a
// whole, because filtering would corrupt counts and comparisons.
type etcdRequest struct {
	*caller
	table   *etcd.Table
	checked map[int64]bool // leases that have already passed the check
}

func (a *caller) etcd(v *state.View) *etcdRequest { return &etcdRequest{caller: a, table: v.Etcd} }

func (a *etcdRequest) write(o etcd.Op) error {
	if !o.Writes() {
		return a.CheckBelow(acl.EtcdKey, "", acl.Write) // a reader must not be able to add log entries
	}
	return a.op(o)
}

func (a *etcdRequest) batch(ops []etcd.Op) error {
	for _, o := range ops {
		if err := a.write(o); err != nil {
			return err
		}
	}
	return a.anyKey(acl.Write)
}

func (a *etcdRequest) grant() error {
	if status, _ := a.table.Status(nil); status.Leases >= maxReaderLeases {
		return a.anyKey(acl.Write)
	}
	return a.anyKey(acl.Read) // clients that only observe an election create a lease too
}

func (a *etcdRequest) revoke(id int64) error {
	return cmp.Or(a.anyKey(acl.Write), a.lease(id, acl.Write))
}

func (a *etcdRequest) op(o etcd.Op) error {
	switch {
	case o.Range != nil:
		return a.span(o.Range.Span, acl.Read)
	case o.Put != nil:
		if err := a.Check(acl.EtcdKey, o.Put.Key, acl.Write); err != nil || o.Put.Lease == 0 {
			return err
		}
		return a.lease(o.Put.Lease, acl.Write)
	case o.Delete != nil:
		return a.span(o.Delete.Span, acl.Write)
	case o.Txn != nil:
		for _, c := range o.Txn.If {
			if err := a.span(c.Span, acl.Read); err != nil {
				return err
			}
		}
		for _, nested := range slices.Concat(o.Txn.Then, o.Txn.Else) {
			if err := a.op(nested); err != nil {
				return err
			}
		}
	}
	return nil
}

func (a *etcdRequest) span(s etcd.Span, want acl.Access) error {
	switch {
	case s.End == etcd.Unbounded:
		return a.CheckRange(acl.EtcdKey, s.Key, "", want)
	case s.End <= s.Key: // one key, or none
		return a.Check(acl.EtcdKey, s.Key, want)
	}
	return a.CheckRange(acl.EtcdKey, s.Key, s.End, want)
}

// anyKey returns an error unless the caller has the access want to at least one key.
func (a *etcdRequest) anyKey(want acl.Access) error {
	if a.AllowsAnyBelow(acl.EtcdKey, "", want) {
		return nil
	}
	return a.CheckBelow(acl.EtcdKey, "", want)
}

// lease returns an error unless the caller has the access want to every key that is attached to a
// lease. Even for a lease without keys, the caller needs read access to at least one key.
func (a *etcdRequest) lease(id int64, want acl.Access) error {
	if a.checked[id] || a.DecideBelow(acl.EtcdKey, "", want).Allowed {
		return nil
	}
	for key, ok := a.table.NextLeaseKey(id, ""); ok; key, ok = a.table.NextLeaseKey(id, key) {
		if err := a.CheckStored(acl.EtcdKey, key, want); err != nil {
			return err
		}
		// To avoid checking every key, find the shortest prefix of key to which the caller has
		// access as a whole, and skip all keys with that prefix.
		n := sort.Search(len(key)+1, func(n int) bool { return a.DecideBelow(acl.EtcdKey, key[:n], want).Allowed })
		if n > len(key) {
			key += "\x00"
		} else if key = etcd.PrefixSpan(key[:n]).End; key == etcd.Unbounded {
			break
		}
	}
	if a.checked == nil {
		a.checked = map[int64]bool{}
	}
	a.checked[id] = true
	return a.anyKey(acl.Read)
}

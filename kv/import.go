package kv

// Import writes a copy of a key from another cluster, as during a migration from Consul. Unlike
// [Txn.Set], it sets the entry's LockIndex. The entry has no session and no TTL.
func (x *Txn) Import(c *Set, lockIndex uint64) {
	e := &Entry{Key: c.Key, Value: c.Value, Flags: c.Flags, LockIndex: lockIndex, Version: 1, CreateIndex: x.index, ModifyIndex: x.index}
	if old, ok := x.entries.Get(c.Key); ok {
		e.Version, e.CreateIndex = old.Version+1, old.CreateIndex
		if x.unchanged(old, e) {
			return
		}
	}
	x.put(e)
}

package gossip

import (
	"slices"
	"strings"
)

// index finds records by a key that is not unique. Its slices are never modified, so a
// caller may remove records while it iterates over one.
type index map[string][]*record

func (x index) add(key string, r *record) { x[key] = append(slices.Clip(x[key]), r) }

func (x index) remove(key string, r *record) {
	x[key] = slices.DeleteFunc(slices.Clone(x[key]), func(other *record) bool { return other == r })
	if len(x[key]) == 0 {
		delete(x, key)
	}
}

// foldName returns the same key for names that differ only in case.
func foldName(name string) string { return strings.ToLower(strings.ToUpper(name)) }

// add inserts a record, or replaces the one with its name.
func (t *table) add(r *record) {
	t.remove(r.name)
	t.dropReaped(r.name, r.id)
	t.records[r.name] = r
	t.countLive(r, 1)
	t.byID.add(r.id, r)
	t.byName.add(foldName(r.name), r)
	if r.isServer() {
		t.servers[r.name] = r
	}
	t.size.Store(int64(len(t.records)))
}

// remove deletes the record with the given name, if there is one. It does not notify the observer.
func (t *table) remove(name string) {
	r := t.records[name]
	if r == nil {
		return
	}
	delete(t.records, name)
	delete(t.servers, name)
	t.countLive(r, -1)
	t.byID.remove(r.id, r)
	t.byName.remove(foldName(name), r)
	t.size.Store(int64(len(t.records)))
}

func (t *table) countLive(r *record, delta int64) {
	if r.status == Alive {
		t.live.Add(delta)
	}
}

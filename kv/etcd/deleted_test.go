package etcd

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestOperationsSkipDeletedKeys(t *testing.T) {
	s, lock := newStore(), PrefixSpan("lock/")
	for i := range 100 {
		must(s.write(put(fmt.Sprint("lock/", i), "")))
	}
	past := must(s.write(del(lock))).Revision - 1
	must(s.write(put("lock/5", "")))
	equal(t, "index entries", s.live.Len()+s.deleted.Len()+s.older.Len(), s.history.Len())
	visits := func(x *Txn, o Op) int {
		e := executor{base: s.Table, txn: x}
		equal(t, "error", e.execute(o, new(Result)), nil)
		return e.scanned
	}
	read := Op{Range: &Range{Span: lock}}
	for _, o := range []Op{read, del(lock), {Txn: &Transaction{If: []Compare{{Span: lock, Field: FieldVersion, Number: 1}}}}} {
		equal(t, "visits of an old log entry", visits(s.Txn(nil, 0, 0), o), 100)
		x := s.Txn(nil, 0, 0)
		x.SkipDeleted()
		equal(t, "visits", visits(x, o), 1)
	}
	equal(t, "visits of a query", visits(nil, read), 1)
	equal(t, "keys in the past", len(s.contents(past)), 100)
}

func TestLockCostDoesNotGrowWithItsUses(t *testing.T) {
	const uses = 100_000
	s, holder := newStore(), 0
	owner := Op{Range: &Range{Span: PrefixSpan("lock/"), SortBy: FieldCreate, Order: Ascending, Limit: 1}}
	// use acquires and releases the lock with a new key, and returns the number of visited keys.
	use := func(x *Txn) int {
		holder++
		own := Span{Key: fmt.Sprintf("lock/%016x", holder)}
		acquire := Op{Txn: &Transaction{If: []Compare{{Span: own, Field: FieldCreate}}, Then: []Op{put(own.Key, ""), owner}}}
		x.SkipDeleted()
		e := executor{base: s.Table, txn: x}
		for _, o := range []Op{acquire, del(own)} {
			equal(t, "error", e.execute(o, new(Result)), nil)
			x.save()
		}
		return e.scanned
	}
	for holder < uses {
		s.change(func(x *Txn) {
			for range 1000 { // a commit for each would take most of the time
				equal(t, "visits", use(x), 2)
			}
		})
	}
	equal(t, "deleted keys", s.deleted.Len(), uses)
	waiter := executor{base: s.Table}
	equal(t, "error", waiter.execute(owner, new(Result)), nil)
	equal(t, "visits of a query", waiter.scanned, 0)
}

func TestLiveAndDeletedKeysActAsOneIndex(t *testing.T) {
	r, s := rand.New(rand.NewPCG(1, 1)), newStore()
	key := func() string { return fmt.Sprint(r.IntN(20)) }
	var was map[string]*Version
	for range 500 {
		old := s.Table
		for range 4 {
			must(s.write([]Op{put(key(), ""), del(Span{Key: key()})}[r.IntN(2)]))
		}
		is, changed := map[string]*Version{}, map[[2]*Version]int{}
		for v := range s.Changes(0) {
			is[v.Key] = v
		}
		span := Span{key(), []string{"", key(), Unbounded}[r.IntN(3)]}
		var want []*Version
		for _, k := range slices.Sorted(maps.Keys(is)) {
			if span.Contains(k) {
				want = append(want, is[k])
			}
			if was[k] != is[k] {
				changed[[2]*Version{was[k], is[k]}]++
			}
		}
		equal(t, "scan", slices.Collect(s.scan(span)), want)
		for range s.scan(span) {
			if r.IntN(3) == 0 {
				break // panics if the scan goes on
			}
		}
		diff := map[[2]*Version]int{}
		for before, after := range s.Diff(old, "") {
			diff[[2]*Version{before, after}]++
		}
		equal(t, "diff", diff, changed)
		was = is
	}
}

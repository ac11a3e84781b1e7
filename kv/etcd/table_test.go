package etcd

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/muster-sd/muster/internal/mvcc"
)

// store applies commands as the state machine does.
type store struct {
	*Table
	index uint64
	quota int64
}

func newStore() *store { return &store{Table: NewTable(), quota: 1 << 30} }

func apply[C any](s *store, run func(*Txn, *C) (*Result, error), c C) (*Result, error) {
	s.index++
	x := s.Txn(nil, s.index, int64(s.index)*1000)
	result, err := run(x, &c)
	if err == nil {
		s.Table = x.Commit()
		x.Notify()
	}
	return result, err
}

func (s *store) change(run func(*Txn)) {
	apply(s, func(x *Txn, _ *int) (*Result, error) { run(x); return nil, nil }, 0)
}

func (s *store) write(o Op) (*Result, error) { return apply(s, (*Txn).Write, Write{o, s.quota}) }

func (s *store) trim() (steps int) {
	for ; s.Meta(nil).Trimmed < s.Meta(nil).Floor; steps++ {
		s.change(func(x *Txn) { x.Trim(&Trim{math.MaxInt64}) })
	}
	return steps
}

// reload rebuilds the table from its rows, as loading a snapshot does.
func (s *store) reload() {
	x := NewTable().Txn(nil, s.index, 0)
	s.Rows(func(row any) bool { return x.Load(nil, row) })
	s.Table = x.Commit()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s = %+v, want %+v", what, got, want)
	}
}

var allKeys = Span{"\x00", Unbounded}

func put(key, value string) Op { return Op{Put: &Put{Key: key, Value: []byte(value)}} }
func del(s Span) Op            { return Op{Delete: &Delete{Span: s}} }
func then(ops ...Op) Op        { return Op{Txn: &Transaction{Then: ops}} }

func (s *store) contents(revision int64) map[string]string {
	out := map[string]string{}
	for _, v := range must(s.Read(&Read{Op{Range: &Range{Span: allKeys, Revision: revision}}})).Versions {
		out[v.Key] = string(v.Value)
	}
	return out
}

func TestHistoryMatchesModel(t *testing.T) {
	r, s := rand.New(rand.NewPCG(1, 1)), newStore()
	keys := []string{"\x00", "a", "a\x00", "a\x00\x0f", "ab", "a\xff", "b", "\xff"}
	key := func() string { return keys[r.IntN(len(keys))] }
	span := func() Span { return Span{key(), []string{"", key()}[r.IntN(2)]} }
	model := map[int64]map[string]string{1: {}}
	for step := range 1500 {
		revision, floor := s.Revision(), max(s.Meta(nil).Floor, 1)
		next, ops, changed := maps.Clone(model[revision]), []Op{}, false
		for range 1 + r.IntN(3) { // a key may be written twice
			if k, d := key(), span(); r.IntN(3) > 0 {
				ops, next[k], changed = append(ops, put(k, fmt.Sprint(step))), fmt.Sprint(step), true
			} else {
				before := len(next)
				maps.DeleteFunc(next, func(k, _ string) bool { return d.Contains(k) })
				ops, changed = append(ops, del(d)), changed || len(next) < before
			}
		}
		if changed {
			revision++
		}
		model[revision] = next
		equal(t, "revision", must(s.write(then(ops...))).Revision, revision)
		if r.IntN(20) == 0 && revision > floor {
			floor += 1 + r.Int64N(revision-floor)
			must(apply(s, (*Txn).Compact, Compact{floor}))
		}
		if r.IntN(20) == 0 {
			hash, events := must(s.Hash(&HashQuery{})), slices.Collect(s.Changes(floor))
			s.trim()
			used := s.usage
			s.reload()
			equal(t, "usage after loading", s.usage, used)
			equal(t, "hash after trimming", must(s.Hash(&HashQuery{})), hash)
			equal(t, "events after trimming", slices.Collect(s.Changes(floor)), events)
			if old := s.history.Len() - len(events); old > len(model[floor]) {
				t.Fatalf("%d versions remain below the floor for %d keys", old, len(model[floor]))
			}
		}
		past := floor + r.Int64N(revision-floor+1)
		equal(t, "past contents", s.contents(past), model[past])
		equal(t, "key count", s.usage.keys, len(next))
	}
}

func TestRangeOptions(t *testing.T) {
	s := newStore()
	for _, kv := range []string{"b3", "c1", "a2", "b4"} {
		must(s.write(put(kv[:1], kv[1:])))
	}
	for q, want := range map[Range]string{
		{}: "abc", {Limit: 2}: "ab+", {Limit: 3}: "abc", {CountOnly: true, Limit: 1}: "",
		{Order: Descending, Limit: 1}: "c+", {SortBy: FieldValue}: "cab", {SortBy: FieldCreate}: "bca",
		{SortBy: FieldMod, Order: Ascending, Limit: 1}: "c+", {MinMod: 4}: "ab", {MaxCreate: 3, Limit: 1}: "b+",
	} {
		q.Span = allKeys
		result, got := must(s.Read(&Read{Op{Range: &q}})), ""
		for _, v := range result.Versions {
			got += v.Key
		}
		if result.More {
			got += "+"
		}
		if got != want || result.Count != 3 {
			t.Errorf("%+v: got %q of %d, want %q of 3", q, got, result.Count, want)
		}
	}
}

func TestComparisonsIgnoreEarlierWrites(t *testing.T) {
	a := Span{Key: "a"}
	nested := Op{Txn: &Transaction{If: []Compare{{Span: a, Field: FieldVersion}}, Then: []Op{{Range: &Range{Span: a}}}}}
	result := must(newStore().write(then(put("a", "1"), nested))).Results[1]
	if !result.Succeeded || result.Results[0].Count != 1 {
		t.Errorf("got %+v; want the comparison to miss the key and the range to find it", result)
	}
}

func TestCheck(t *testing.T) {
	a, deep := put("a", ""), then()
	for range maxDepth + 1 {
		deep = then(deep)
	}
	for name, c := range map[string]struct {
		op   Op
		want error
	}{
		"no request":          {then(Op{}), ErrEmptyOp},
		"two requests":        {Op{Put: a.Put, Range: &Range{}}, ErrEmptyOp},
		"no key":              {then(put("", "")), ErrEmptyKey},
		"nested duplicate":    {then(a, then(a)), ErrDuplicateKey},
		"put in a deletion":   {then(then(a), del(Span{"A", "b"})), ErrDuplicateKey},
		"both branches":       {then(Op{Txn: &Transaction{Then: []Op{a}, Else: []Op{a}}}), nil},
		"overlapping deletes": {then(del(Span{Key: "a"}), del(Span{"a", "b"})), nil},
		"too deep":            {deep, ErrTooManyOps},
	} {
		equal(t, name, c.op.Validate(), c.want)
	}
}

func TestFullStoreRecovers(t *testing.T) {
	s := newStore()
	s.quota = 3000 * RowOverhead
	var err error
	for i := 0; err == nil; i++ {
		_, err = s.write(put(fmt.Sprint(i), ""))
	}
	equal[error](t, "put", err, ErrNoSpace)
	_, err = apply(s, (*Txn).Grant, Grant{1, 2, s.quota})
	equal[error](t, "grant", err, ErrNoSpace)

	count := Op{Range: &Range{Span: allKeys, CountOnly: true}}
	_, err = s.Read(&Read{then(slices.Repeat([]Op{count}, 4096)...)})
	equal(t, "error of a long scan", mvcc.CodeOf(err), mvcc.TooLarge)

	for _, op := range []Op{del(allKeys), put("a", "")} {
		must(apply(s, (*Txn).Compact, Compact{must(s.write(op)).Revision}))
		if steps := s.trim(); steps < 2 {
			t.Errorf("trimming took %d steps, want several", steps)
		}
	}
	equal(t, "usage", s.usage, usage{1, RowOverhead + 1})
}

func TestExpiry(t *testing.T) {
	s := newStore()
	must(apply(s, (*Txn).Grant, Grant{7, 2, s.quota}))
	old := *s.Lease(7)
	must(apply(s, (*Txn).Revoke, Revoke{7}))
	must(apply(s, (*Txn).Grant, Grant{7, 2, s.quota}))
	for _, key := range []string{"a", "b", "c"} {
		must(s.write(Op{Put: &Put{Key: key, Lease: 7}}))
	}
	revision := must(s.write(put("b", "detached"))).Revision
	s.reload()
	s.change(func(x *Txn) { x.Expire(&Expire{[]Lease{old}}) })
	equal(t, "revision after expiring the ID's former lease", s.Revision(), revision)
	s.change(func(x *Txn) { x.Expire(&Expire{[]Lease{*s.Lease(7)}}) })
	equal(t, "revision", s.Revision(), revision+1)
	equal(t, "contents", s.contents(0), map[string]string{"b": "detached"})
}

func TestContinueAt(t *testing.T) {
	s := newStore()
	must(s.write(put("a", "saved")))
	saved := *s
	must(s.write(put("a", "lost")))
	saved.change(func(x *Txn) { x.ContinueAt(1000) })
	saved.trim()
	equal(t, "revision", saved.Revision(), 1000)
	equal(t, "contents", saved.contents(saved.Revision()), map[string]string{"a": "saved"})
	equal[error](t, "old revision", saved.checkRevision(3), ErrCompacted)
}

package mvcc_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/mvcc"
)

// row is the row type of the maps in these tests.
type row struct {
	key string
	n   int
}

// encode is a journal encoding for tests. Rows with different keys or numbers have different
// encodings.
func encode(dst []byte, r any) []byte {
	v := r.(*row)
	return fmt.Appendf(dst, "\x07%q=%d", v.key, v.n)
}

func newJournal() *mvcc.Journal { return &mvcc.Journal{Meter: unmetered{}, Encode: encode} }

// recount computes the state hash of a model from all of its rows.
func recount(model map[string]int) mvcc.Hash {
	var sum mvcc.Hash
	for key, n := range model {
		sum = sum.Add(mvcc.HashRow(encode(nil, &row{key, n})))
	}
	return sum
}

// randomKey returns a short key from a small alphabet, so that keys share prefixes. The alphabet
// includes bytes that are not valid text. Some keys are empty.
func randomKey(r *rand.Rand) string {
	const letters = "aab/\x00\xff"
	b := make([]byte, r.IntN(7))
	for i := range b {
		b[i] = letters[r.IntN(len(letters))]
	}
	return string(b)
}

// version is one version of a map, with its expected contents and state hash.
type version struct {
	m     mvcc.Map[*row]
	model map[string]int
	sum   mvcc.Hash
}

func (v version) check(t *testing.T, r *rand.Rand) {
	t.Helper()
	if v.m.Len() != len(v.model) {
		t.Fatalf("Len is %d, want %d", v.m.Len(), len(v.model))
	}
	prefix := randomKey(r)
	prefix = prefix[:min(len(prefix), 2)]
	var got, want []string
	for key, found := range v.m.Prefix(prefix, nil) {
		if found.key != string(key) || found.n != v.model[string(key)] {
			t.Fatalf("row of %q is %+v, want number %d", key, found, v.model[string(key)])
		}
		got = append(got, string(key))
	}
	for key := range v.model {
		if strings.HasPrefix(key, prefix) {
			want = append(want, key)
		}
	}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Fatalf("keys under %q are %q, want %q", prefix, got, want)
	}
	key := randomKey(r)
	n, has := v.model[key]
	if found, ok := v.m.Get(key, nil); ok != has || (ok && found.n != n) {
		t.Fatalf("Get(%q) is %+v, %v; want %d, %v", key, found, ok, n, has)
	}
	got, want = nil, nil
	for k := range v.m.Path(key) {
		got = append(got, string(k))
	}
	for i := range len(key) + 1 {
		if _, ok := v.model[key[:i]]; ok {
			want = append(want, key[:i])
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("keys on the path of %q are %q, want %q", key, got, want)
	}
}

// watcher watches one key or one prefix.
type watcher struct {
	what   string
	prefix bool
	there  bool // the key, or a key with the prefix, exists
	watch  mvcc.Watch
}

func newWatcher(m mvcc.Map[*row], what string, prefix bool) *watcher {
	w := &watcher{what: what, prefix: prefix}
	if prefix {
		for range m.Prefix(what, &w.watch) {
			w.there = true
		}
		return w
	}
	_, w.there = m.Get(what, &w.watch)
	return w
}

func (w *watcher) concerns(changed map[string]bool) bool {
	if !w.prefix {
		return changed[w.what]
	}
	for key := range changed {
		if strings.HasPrefix(key, w.what) {
			return true
		}
	}
	return false
}

// check verifies that the watch fired if and only if a key that it covers was set or deleted. As an
// exception, the watch of a prefix that has keys may also fire for a neighboring key.
func (w *watcher) check(t *testing.T, changed map[string]bool) {
	t.Helper()
	want, got := w.concerns(changed), w.watch.Fired()
	if want && !got {
		t.Fatalf("the watch of %q (prefix: %v) slept through a change of %q", w.what, w.prefix, slices.Sorted(maps.Keys(changed)))
	}
	if got && !want && !(w.prefix && w.there) {
		t.Fatalf("the watch of %q woke for a change of %q", w.what, slices.Sorted(maps.Keys(changed)))
	}
}

// TestModel applies random transactions to a Map and to a Go map. It checks that old versions never
// change, that the state hash equals a recomputed one, that the journal holds the difference
// between two versions, and that watches fire when they should.
func TestModel(t *testing.T) {
	for seed := range uint64(10) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runModel(t, rand.New(rand.NewPCG(seed, 1)), 150) })
	}
}

func runModel(t *testing.T, r *rand.Rand, steps int) {
	versions := []version{{m: mvcc.New[*row](), model: map[string]int{}}}
	for step := range steps {
		last := versions[len(versions)-1]
		watchers := make([]*watcher, 12)
		for i := range watchers {
			watchers[i] = newWatcher(last.m, randomKey(r), i%2 == 0)
		}
		j := newJournal()
		tx := last.m.Txn(j)
		next := version{model: maps.Clone(last.model)}
		changed := map[string]bool{}
		for range 1 + r.IntN(12) {
			change(t, r, tx, next.model, changed, step)
		}
		if r.IntN(5) == 0 { // discard this transaction
			for _, w := range watchers {
				w.check(t, nil)
			}
			last.check(t, r)
			continue
		}
		next.m, next.sum = tx.Commit(), last.sum.Add(j.Delta())
		for _, w := range watchers {
			if w.watch.Fired() {
				t.Fatalf("the watch of %q woke before Notify", w.what)
			}
		}
		tx.Notify()
		for _, w := range watchers {
			w.check(t, changed)
		}
		if want := recount(next.model); next.sum != want {
			t.Fatalf("the kept sum is %v, a recount says %v", next.sum, want)
		}
		checkJournal(t, j, last.model, next.model, changed)
		if versions = append(versions, next); len(versions) > 8 {
			versions = versions[1:]
		}
		for _, v := range versions {
			v.check(t, r)
		}
	}
}

// change makes one random change to a transaction and to its model.
func change(t *testing.T, r *rand.Rand, tx *mvcc.Txn[*row], model map[string]int, changed map[string]bool, step int) {
	t.Helper()
	key := randomKey(r)
	before, had := model[key]
	var old *row
	var ok bool
	if r.IntN(3) == 0 {
		if old, ok = tx.Delete(key); had {
			changed[key] = true
		}
		delete(model, key)
		if _, still := tx.Get(key); still {
			t.Fatalf("%q is still there after its deletion", key)
		}
	} else {
		n := step*100 + r.IntN(100)
		old, ok = tx.Set(key, &row{key, n})
		model[key] = n
		changed[key] = true
		if now, there := tx.Get(key); !there || now.n != n {
			t.Fatalf("%q is %+v, %v after it was set to %d", key, now, there, n)
		}
	}
	if ok != had || (ok && old.n != before) {
		t.Fatalf("the old row of %q was %+v, %v; want %d, %v", key, old, ok, before, had)
	}
}

// checkJournal compares the changes with the difference of two models.
func checkJournal(t *testing.T, j *mvcc.Journal, before, after map[string]int, changed map[string]bool) {
	t.Helper()
	seen := map[string]bool{}
	for _, c := range j.Changes() {
		if seen[c.Key] || !changed[c.Key] {
			t.Fatalf("a change of %q is noted twice or was never made", c.Key)
		}
		seen[c.Key] = true
		same := func(r any, model map[string]int) bool {
			n, ok := model[c.Key]
			return (r != nil) == ok && (r == nil || *r.(*row) == row{c.Key, n})
		}
		if !same(c.Before, before) || !same(c.After, after) {
			t.Fatalf("%q went from %+v to %+v, want %v to %v", c.Key, c.Before, c.After, before[c.Key], after[c.Key])
		}
	}
	for key := range changed {
		_, was := before[key]
		_, is := after[key]
		if (was || is) != seen[key] {
			t.Fatalf("the change of %q (was there: %v, is there: %v) is noted: %v", key, was, is, seen[key])
		}
	}
}

// unmetered is a [mvcc.Meter] for which rows use no memory.
type unmetered struct{}

func (unmetered) Measure(any) uint32                  { return 0 }
func (unmetered) Changed(mvcc.Change, uint32, uint32) {}

package kv_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// letters is the alphabet of random keys. It is small, so that keys share prefixes, and includes
// bytes that are not printable.
const letters = "aab//\x00\xff"

func randomKey(r *rand.Rand) string {
	b := make([]byte, 1+r.IntN(5))
	for i := range b {
		b[i] = letters[r.IntN(len(letters))]
	}
	return string(b)
}

// prefixes returns the prefixes that the model test checks: all prefixes of up to two letters, and
// some random longer ones.
func prefixes(r *rand.Rand) []string {
	set := map[string]bool{"": true}
	for _, a := range letters {
		set[string(byte(a))] = true
		for _, b := range letters {
			set[string([]byte{byte(a), byte(b)})] = true
		}
	}
	for range 40 {
		set[randomKey(r)] = true
	}
	return slices.Sorted(maps.Keys(set))
}

// randomCommand returns a random command. It prefers existing keys and their current indexes, so
// that many commands have an effect.
func randomCommand(r *rand.Rand, model map[string]*kv.Entry, index uint64) any {
	key := randomKey(r)
	if there := slices.Sorted(maps.Keys(model)); len(there) > 0 && r.IntN(2) == 0 {
		key = there[r.IntN(len(there))]
	}
	at := uint64(r.IntN(3))
	if e := model[key]; e != nil && r.IntN(2) == 0 {
		at = e.ModifyIndex
	}
	value := []byte{byte('0' + r.IntN(3))}
	session := string(byte('1' + r.IntN(3)))
	switch r.IntN(39) {
	case 33, 34, 35, 36:
		return &kv.Write{TTL: time.Duration(1+r.IntN(3)) * time.Second, Op: kv.TxnOp{Verb: kv.VerbSet, Key: key, Value: value}}
	case 37, 38:
		expire := &kv.Expire{Lives: []kv.TTLPeriod{{Key: key, TTLIndex: at}}}
		for _, key := range slices.Sorted(maps.Keys(model)) {
			if e := model[key]; e.TTL != 0 && r.IntN(2) == 0 {
				expire.Lives = append(expire.Lives, kv.TTLPeriod{Key: e.Key, TTLIndex: e.TTLIndex})
			}
		}
		return expire
	case 30, 31, 32:
		// Write with a fencing token that is current, outdated or was never issued.
		guarded := &kv.Write{Lock: key, FencingToken: at, Op: kv.TxnOp{Verb: kv.VerbSet, Key: randomKey(r), Value: value}}
		if e := model[key]; e != nil && e.FencingToken != 0 {
			guarded.FencingToken = e.FencingToken - uint64(r.IntN(2))
		}
		return guarded
	case 20, 21, 22, 23, 24:
		return &kv.Write{Op: kv.TxnOp{Verb: kv.VerbLock, Key: key, Value: value, Session: session}}
	case 25, 26:
		if e := model[key]; e != nil && e.Session != "" {
			session = e.Session
		}
		return &kv.Write{Op: kv.TxnOp{Verb: kv.VerbUnlock, Key: key, Value: value, Session: session}}
	case 27, 28:
		return gone{session, r.IntN(2) == 0, time.Duration(r.IntN(20)) * time.Millisecond}
	case 0, 1, 2:
		return &kv.CAS{Key: key, Value: value, Index: at}
	case 3, 4, 5:
		return &kv.Delete{Key: key}
	case 6, 7:
		return &kv.DeleteCAS{Key: key, Index: at}
	case 8:
		return &kv.DeleteTree{Prefix: key[:1+r.IntN(len(key))]}
	case 9:
		if r.IntN(6) > 0 {
			return &kv.DeleteTree{Prefix: key}
		}
		return &kv.DeleteTree{}
	case 10, 11:
		return &kv.Reap{Index: uint64(r.Int64N(int64(index) + 1))}
	default:
		return &kv.Set{Key: key, Value: value, Flags: uint64(r.IntN(2))}
	}
}

// naive applies a command to a model that consists of Go maps. The command's time in milliseconds
// is its index. delays holds the end of each key's lock delay.
func naive(model map[string]*kv.Entry, delays map[string]uint64, cmd any, index uint64) bool {
	put := func(e kv.Entry) {
		e.Version, e.CreateIndex, e.ModifyIndex = 1, index, index
		if old := model[e.Key]; old != nil {
			if string(old.Value) == string(e.Value) && old.Flags == e.Flags && old.Session == e.Session && old.LockIndex == e.LockIndex {
				old.TTL, old.TTLIndex, old.TTLStartedAt = e.TTL, e.TTLIndex, e.TTLStartedAt
				return
			}
			e.Version, e.CreateIndex = old.Version+1, old.CreateIndex
		}
		model[e.Key] = &e
	}
	write := func(key string, value []byte, flags uint64) {
		e := kv.Entry{Key: key, Value: value, Flags: flags}
		if old := model[key]; old != nil {
			e.Session, e.FencingToken = old.Session, old.FencingToken
		}
		put(e)
	}
	switch c := cmd.(type) {
	case *kv.Set:
		write(c.Key, c.Value, c.Flags)
	case *kv.CAS:
		old := model[c.Key]
		if (old == nil) != (c.Index == 0) || (old != nil && old.ModifyIndex != c.Index) {
			return false
		}
		write(c.Key, c.Value, c.Flags)
	case *kv.Delete:
		delete(model, c.Key)
	case *kv.DeleteCAS:
		if old := model[c.Key]; old != nil && old.ModifyIndex != c.Index {
			return false
		}
		delete(model, c.Key)
	case *kv.Write:
		if lock := model[c.Lock]; c.Lock != "" {
			if lock == nil || lock.Session == "" || lock.FencingToken != c.FencingToken {
				return false
			}
			write(c.Op.Key, c.Op.Value, c.Op.Flags)
			return true
		}
		if c.TTL != 0 {
			e := kv.Entry{Key: c.Op.Key, Value: c.Op.Value, TTL: c.TTL, TTLIndex: index, TTLStartedAt: int64(index)}
			if old := model[e.Key]; old != nil {
				e.Session, e.FencingToken = old.Session, old.FencingToken
			}
			put(e)
			return true
		}
		old := model[c.Op.Key]
		if old == nil {
			old = &kv.Entry{}
		}
		e := kv.Entry{Key: c.Op.Key, Value: c.Op.Value, Flags: c.Op.Flags, LockIndex: old.LockIndex}
		switch holds := old.Session == c.Op.Session; {
		case c.Op.Verb == kv.VerbUnlock && !holds, c.Op.Verb == kv.VerbLock && !holds && old.Session != "":
			return false
		case c.Op.Verb == kv.VerbLock && !holds && delays[c.Op.Key] > index:
			return false
		case c.Op.Verb == kv.VerbLock && holds:
			e.Session, e.FencingToken = old.Session, old.FencingToken
		case c.Op.Verb == kv.VerbLock:
			e.Session, e.FencingToken, e.LockIndex = c.Op.Session, index, old.LockIndex+1
		}
		put(e)
	case *kv.Expire:
		for _, l := range c.Lives {
			if e := model[l.Key]; e != nil && e.TTL != 0 && e.TTLIndex == l.TTLIndex {
				delete(model, l.Key)
			}
		}
	case gone:
		for key, e := range maps.Clone(model) {
			if e.Session != c.session {
				continue
			}
			if c.deletes {
				delete(model, key)
			} else {
				free := *e
				free.Session, free.FencingToken = "", 0
				put(free)
			}
			if c.delay > 0 {
				delays[key] = index + uint64(c.delay.Milliseconds())
			}
		}
	case *kv.DeleteTree:
		maps.DeleteFunc(model, func(key string, _ *kv.Entry) bool { return strings.HasPrefix(key, c.Prefix) })
	}
	return true
}

// differ returns the keys whose entries differ between two models.
func differ(a, b map[string]*kv.Entry) []string {
	var keys []string
	for key := range a {
		if a[key] != b[key] {
			keys = append(keys, key)
		}
	}
	for key := range b {
		if a[key] == nil {
			keys = append(keys, key)
		}
	}
	return keys
}

// TestModel applies random commands to a table and to a simple model, and checks many prefixes
// after each command. Both must list the same entries, and the index of a prefix must never
// decrease. If the command changed a key below a prefix, the prefix must have the command's index,
// and its watchers must be woken.
func TestModel(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runModel(t, rand.New(rand.NewPCG(seed, 2)), 250) })
		})
	}
}

func runModel(t *testing.T, r *rand.Rand, steps int) {
	table, model, delays := kv.NewTable(), map[string]*kv.Entry{}, map[string]uint64{}
	watched := prefixes(r)
	last, lastOfKey := map[string]uint64{}, map[string]uint64{}
	var sum mvcc.Hash
	var index, greatest uint64 // greatest is the highest fencing token so far
	for range steps {
		index += 1 + uint64(r.IntN(3))
		cmd := randomCommand(r, model, index)
		next := maps.Clone(model)
		want := naive(next, delays, cmd, index)
		changed := differ(model, next)

		watches := make([]mvcc.Watch, len(watched))
		for i, p := range watched {
			table.List(&kv.List{Prefix: p}, &watches[i])
		}
		j := newJournal()
		tx := table.Txn(j, index, int64(index))
		if got := do(tx, cmd); got != want {
			t.Fatalf("%#v came to %v, want %v", cmd, got, want)
		}
		before := table
		table = tx.Commit()
		tx.Notify()
		for _, key := range changed {
			if e := next[key]; e != nil && e.FencingToken != 0 && (model[key] == nil || model[key].FencingToken != e.FencingToken) {
				if e.FencingToken <= greatest {
					t.Fatalf("after %#v the fence of %q is %d, and there was one of %d", cmd, key, e.FencingToken, greatest)
				}
				greatest = e.FencingToken
			}
		}
		sum = sum.Add(j.Delta())
		if again := checkReplay(t, before, table, j, sum); r.IntN(10) == 0 {
			table = again // continue with the rebuilt table, to test its secondary indexes too
		}

		for i, p := range watched {
			moved := slices.ContainsFunc(changed, func(key string) bool { return strings.HasPrefix(key, p) })
			now := checkPrefix(t, table, next, p)
			switch {
			case now < last[p]:
				t.Fatalf("after %#v at %d the index of %q fell from %d to %d", cmd, index, p, last[p], now)
			case moved && now != index:
				t.Fatalf("after %#v at %d the index of %q is %d", cmd, index, p, now)
			case now > index && now > 1:
				t.Fatalf("the index of %q is %d, before its time %d", p, now, index)
			case moved && !woken(t, &watches[i]):
				t.Fatalf("after %#v the reader of %q sleeps on", cmd, p)
			}
			last[p] = now

			e, keyIndex := table.Get(&kv.Get{Key: p}, nil)
			if !reflect.DeepEqual(e, next[p]) {
				t.Fatalf("after %#v entry %q is %+v, want %+v", cmd, p, e, next[p])
			}
			if e != nil && keyIndex != e.ModifyIndex {
				t.Fatalf("the index of entry %+v is %d", e, keyIndex)
			}
			if keyIndex < lastOfKey[p] || (slices.Contains(changed, p) && keyIndex != index) {
				t.Fatalf("after %#v at %d the index of key %q went from %d to %d", cmd, index, p, lastOfKey[p], keyIndex)
			}
			lastOfKey[p] = keyIndex
		}
		// The model replaces an entry only when a command changes it, so the next round can compare
		// pointers.
		model = next
	}
}

// checkPrefix compares the results of List and Keys for a prefix with the model, and returns their
// index.
func checkPrefix(t *testing.T, table kv.Table, model map[string]*kv.Entry, prefix string) uint64 {
	t.Helper()
	var want []*kv.Entry
	var cut []string
	for _, key := range slices.Sorted(maps.Keys(model)) {
		if !strings.HasPrefix(key, prefix) {
			continue
		}
		want = append(want, model[key])
		if i := strings.Index(key[len(prefix):], "/"); i >= 0 {
			key = key[:len(prefix)+i+1]
		}
		if !slices.Contains(cut, key) {
			cut = append(cut, key)
		}
	}
	list, index := table.List(&kv.List{Prefix: prefix}, nil)
	if len(list) != len(want) || (len(want) > 0 && !reflect.DeepEqual(list, want)) {
		t.Fatalf("under %q are %+v, want %+v", prefix, list, want)
	}
	keys, keysIndex := table.Keys(&kv.Keys{Prefix: prefix, Separator: "/"}, nil)
	if !slices.Equal(keys, cut) || keysIndex != index {
		t.Fatalf("the keys of %q are %q at %d, want %q at %d", prefix, keys, keysIndex, cut, index)
	}
	return index
}

// checkReplay rebuilds the table in two ways: from all rows, as a snapshot does, and from the
// changed rows, as the history does. It compares the rows, the table's index and the state hash
// with the original.
func checkReplay(t *testing.T, before, table kv.Table, j *mvcc.Journal, sum mvcc.Hash) (again kv.Table) {
	t.Helper()
	restored := kv.NewTable().Txn(newJournal(), 0, 0)
	var recount mvcc.Hash
	for _, row := range rowsOf(table) {
		recount = recount.Add(mvcc.HashRow(encode(nil, row)))
		restored.Load(nil, row)
	}
	if recount != sum {
		t.Fatalf("the kept sum is %v, a recount says %v", sum, recount)
	}
	replayed := before.Txn(newJournal(), 0, 0)
	for _, c := range j.Changes() {
		replayed.Load(c.Before, c.After)
	}
	_, index := table.List(&kv.List{}, nil)
	for how, made := range map[string]kv.Table{"restored": restored.Commit(), "replayed": replayed.Commit()} {
		again = made
		if got, want := rowsOf(again), rowsOf(table); !reflect.DeepEqual(got, want) {
			t.Fatalf("the %s table holds %+v, want %+v", how, got, want)
		}
		if _, got := again.List(&kv.List{}, nil); got != index {
			t.Fatalf("the %s table's index is %d, want %d", how, got, index)
		}
	}
	return again
}

func rowsOf(table kv.Table) []any {
	var rows []any
	table.Rows(func(row any) bool { rows = append(rows, row); return true })
	return rows
}

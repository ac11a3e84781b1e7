package kv_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/kv"
)

// markedTable is a table that enables per-prefix marks for the commands whose index is at least
// since.
type markedTable struct {
	kv.Table
	index, since uint64
}

func (m *markedTable) do(cmds ...any) {
	for _, cmd := range cmds {
		m.index++
		x := m.Txn(nil, m.index, int64(m.index))
		if m.index >= m.since {
			x.KeepPrefixIndexes()
		}
		do(x, cmd)
		m.Table = x.Commit()
	}
}

func (m *markedTable) marks() (names []string) {
	for _, row := range rowsOf(m.Table) {
		if mark, ok := row.(*kv.LastModified); ok {
			names = append(names, mark.Name)
		}
	}
	return names
}

func reapAll() any { return reap(1 << 62) }

func TestIndexChangesOnlyWithItsPrefix(t *testing.T) {
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 3))
		m := markedTable{Table: kv.NewTable(), since: seed % 2 * 150} // every second seed enables per-prefix marks only midway
		model, delays, watched := map[string]*kv.Entry{}, map[string]uint64{}, prefixes(r)
		for range 400 {
			before, old, cmd := m.Table, maps.Clone(model), randomCommand(r, model, m.index)
			m.do(cmd)
			naive(model, delays, cmd, m.index)
			changed := differ(old, model)
			for _, p := range watched {
				moved := slices.ContainsFunc(changed, func(key string) bool { return strings.HasPrefix(key, p) })
				list, now := m.List(&kv.List{Prefix: p}, nil)
				if was := before.Index(p, nil); now < was || moved && now != m.index || !moved && len(list) > 0 && m.since == 0 && now != was {
					t.Fatalf("seed %d: %#v at %d moved the index of prefix %q from %d to %d", seed, cmd, m.index, p, was, now)
				}
				_, was := before.Get(&kv.Get{Key: p}, nil)
				if _, now := m.Get(&kv.Get{Key: p}, nil); now < was {
					t.Fatalf("seed %d: %#v lowered the index of key %q from %d to %d", seed, cmd, p, was, now)
				}
			}
		}
		m.do(reapAll())
		for _, name := range m.marks() {
			if p, ok := strings.CutPrefix(name, "prefix/"); ok && p != "" {
				if list, _ := m.List(&kv.List{Prefix: p}, nil); len(list) == 0 {
					t.Fatalf("seed %d: mark %q has outlived its keys", seed, name)
				}
			}
		}
	}
}

func TestDeletionOfATreesOwnKey(t *testing.T) {
	for since, want := range map[uint64]uint64{0: 3, 6: 5} {
		m := markedTable{Table: kv.NewTable(), since: since}
		m.do(set("a", ""), delTree("a"), set("a/b", ""), set("a", ""))
		for _, cmd := range []any{del("a"), reapAll()} {
			if m.do(cmd); m.Index("a/", nil) != want {
				t.Errorf("with marks since %d, the index after %T is %d, want %d", since, cmd, m.Index("a/", nil), want)
			}
		}
	}
}

func TestMarksAreBounded(t *testing.T) {
	const keys = 20
	m := markedTable{Table: kv.NewTable()}
	for i := range keys {
		key := fmt.Sprintf("%c%0300d", 'a'+i, 0)
		m.do(set(key, ""))
		for n := len(key); n > 0; n-- { // no deletion supersedes an earlier one
			if m.do(set(key[:n]+"x", ""), del(key[:n]+"x"), reapAll()); m.Index(key[:n], nil) != m.index-1 {
				t.Fatalf("the index of %d bytes of key %d is %d, want %d", n, i, m.Index(key[:n], nil), m.index-1)
			}
		}
		if n := len(m.marks()); i == 0 && n != 256+1 {
			t.Errorf("one key has %d marks", n)
		}
	}
	if n, want := len(m.marks()), 4096+4*(keys+1); n != want {
		t.Errorf("%d marks, want %d", n, want)
	}
	if m.do(delTree("")); len(m.marks()) != 2 {
		t.Errorf("an empty table has %d marks", len(m.marks()))
	}
}

func TestReapingNothingAddsNoRow(t *testing.T) {
	m := markedTable{Table: kv.NewTable(), since: 2}
	if m.do(reapAll(), reapAll()); len(m.marks()) > 0 {
		t.Errorf("the marks are %q", m.marks())
	}
}

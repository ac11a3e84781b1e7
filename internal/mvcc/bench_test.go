package mvcc_test

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/internal/mvcc"
)

const benchRows = 100_000

func benchKeys() []string {
	keys := make([]string, benchRows)
	for i := range keys {
		keys[i] = fmt.Sprintf("app/%d/key", i)
	}
	return keys
}

// BenchmarkGet reads one of 100,000 rows.
func BenchmarkGet(b *testing.B) {
	keys := benchKeys()
	m := mapOf(keys...)
	b.Run("map", func(b *testing.B) {
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			m.Get(keys[i*7919%benchRows], nil)
		}
	})
	b.Run("map watched", func(b *testing.B) {
		b.ReportAllocs()
		var w mvcc.Watch
		for i := 0; b.Loop(); i++ {
			w.Reset()
			m.Get(keys[i*7919%benchRows], &w)
		}
	})
}

// BenchmarkSet replaces one of 100,000 rows in its own transaction, and notifies watchers. It also
// measures a map without a journal, as secondary indexes use.
func BenchmarkSet(b *testing.B) {
	keys := benchKeys()
	set := func(b *testing.B, journal func() *mvcc.Journal) {
		m := mapOf(keys...)
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			key := keys[i*7919%benchRows]
			tx := m.Txn(journal())
			tx.Set(key, &row{key, i})
			m = tx.Commit()
			tx.Notify()
		}
	}
	b.Run("map", func(b *testing.B) { set(b, newJournal) })
	b.Run("derived", func(b *testing.B) { set(b, func() *mvcc.Journal { return nil }) })
}

package state

import (
	"fmt"
	"slices"
	"testing"

	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/etcd"
)

func TestReapingDependsOnTheRecordedProtocol(t *testing.T) {
	for version, moves := range map[int]bool{deletionsVersion - 1: true, deletionsVersion: false} {
		l := newLogged(t, today)
		l.do(&RecordProtocol{Version: version})
		l.do(&kv.Set{Key: "config/shop/pool"})
		before := l.View().KV.Index("config/shop/", nil)
		l.do(&kv.Set{Key: "config/jobs/1"})
		l.do(&kv.Delete{Key: "config/jobs/1"})
		l.do(&kv.Reap{Index: l.View().Index})
		if after := l.View().KV.Index("config/shop/", nil); (after != before) != moves {
			t.Errorf("at version %d, the index went from %d to %d", version, before, after)
		}
		l.checkRestarts()
	}
}

func TestDeletedEtcdKeysCountInOldLogEntries(t *testing.T) {
	all := etcd.PrefixSpan("k")
	var puts []etcd.Op
	for i := range 3000 {
		puts = append(puts, etcd.Op{Put: &etcd.Put{Key: fmt.Sprint("k", i)}})
	}
	for version, refused := range map[int]bool{deletionsVersion - 1: true, deletionsVersion: false} {
		l := newLogged(t, today)
		l.do(&RecordProtocol{Version: version})
		l.do(&etcd.Write{Op: etcd.Op{Txn: &etcd.Transaction{Then: puts}}, Quota: 1 << 30})
		l.do(&etcd.Write{Op: etcd.Op{Delete: &etcd.Delete{Span: all}}})
		reads := slices.Repeat([]etcd.Op{{Range: &etcd.Range{Span: all}}}, len(puts))
		_, err := l.View().begin(newRowEncoder(), l.View().Index+1, 0).Etcd().Write(&etcd.Write{Op: etcd.Op{Txn: &etcd.Transaction{Then: reads}}})
		if (err != nil) != refused {
			t.Errorf("at version %d, nine million visits of deleted keys gave the error %v", version, err)
		}
	}
}

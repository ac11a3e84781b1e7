package etcd

import (
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/muster-sd/muster/kv/etcd"
)

// FuzzTxn checks that a transaction that passes validation causes no panic when it is applied or
// when its response is built. It also checks that the revision advances by one if the transaction
// writes, and not at all otherwise.
func FuzzTxn(f *testing.F) {
	f.Add([]byte("\x12\x05\x12\x03\x0a\x01a\x12\x08\x1a\x06\x0a\x01a\x12\x01\x00")) // put, then delete
	f.Add([]byte("\x0a\x03\x1a\x01a\x12\x09\x22\x07\x12\x05\x0a\x03\x0a\x01a"))     // compare, nested range
	f.Fuzz(func(t *testing.T, data []byte) {
		request := new(pb.TxnRequest)
		if remainingItems(data, 1000, 128) < 0 || proto.Unmarshal(data, request) != nil {
			return
		}
		op, err := (&txnParser{remaining: 1000}).txn(request, 128)
		if err != nil || op.Validate() != nil {
			return
		}
		table := etcd.NewTable()
		for range 2 {
			x, want := table.Txn(nil, 1, 1), table.Revision()
			result, err := x.Write(&etcd.Write{Op: op, Quota: 1 << 20})
			if err != nil {
				return
			}
			if table = x.Commit(); len(slices.Collect(table.Changes(want+1))) > 0 {
				want++
			}
			if response := txnResponse(nil, op.Txn, result); result.Revision != want || table.Revision() != want {
				t.Fatalf("got revision %d, want %d: %v", result.Revision, want, response)
			}
		}
	})
}

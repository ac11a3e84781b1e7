package etcd

import (
	"bytes"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

func TestOperationsAreCountedBeforeDecoding(t *testing.T) {
	s := &server{MaxTxnOps: 128}
	comparisons := func(n int) []byte { return bytes.Repeat([]byte("\x0a\x00"), n) }
	nested := func(levels int, txn []byte) []byte {
		for range levels {
			txn = protowire.AppendBytes([]byte{0x12}, protowire.AppendBytes([]byte{0x22}, txn))
		}
		return txn
	}
	for name, c := range map[string]struct {
		txn  []byte
		want error
	}{
		"at the limit":       {comparisons(s.maxTxnItems()), nil},
		"over the limit":     {comparisons(s.maxTxnItems() + 1), rpctypes.ErrGRPCTooManyOps},
		"nested, over":       {nested(1, comparisons(s.maxTxnItems())), rpctypes.ErrGRPCTooManyOps},
		"at the depth limit": {nested(128, nil), nil},
		"too deep":           {nested(129, nil), rpctypes.ErrGRPCTooManyOps},
	} {
		var r pb.TxnRequest
		err := s.decode(c.txn, &r)
		if decoded := proto.Size(&r) > 0; !errors.Is(err, c.want) || decoded != (c.want == nil) {
			t.Errorf("%s: got error %v, decoded %t; want %v", name, err, decoded, c.want)
		}
	}
}

package etcd

import (
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/encoding/protowire"
)

// Field numbers of TxnRequest, and of the nested transaction in RequestOp.
const (
	fieldSuccess, fieldFailure protowire.Number = 2, 3
	fieldRequestTxn            protowire.Number = 4
)

// maxTxnItems returns the limit on a transaction's total number of operations and comparisons,
// including those of nested transactions.
func (s *server) maxTxnItems() int { return s.MaxTxnOps * max(s.MaxTxnOps, 3) }

// checkTxnItems rejects an encoded transaction that has too many operations. It counts them before
// decoding, because an operation of two bytes takes over a hundred bytes once decoded.
func (s *server) checkTxnItems(encoded []byte) error {
	if remainingItems(encoded, s.maxTxnItems(), s.MaxTxnOps) < 0 {
		return rpctypes.ErrGRPCTooManyOps
	}
	return nil
}

// remainingItems subtracts the items of an encoded TxnRequest from limit. The result is negative if
// there are too many, or if transactions are nested more than depth levels.
func remainingItems(txn []byte, limit, depth int) int {
	if depth < 0 {
		return -1
	}
	for ; len(txn) > 0 && limit >= 0; limit-- {
		list, op := nextField(&txn)
		for (list == fieldSuccess || list == fieldFailure) && len(op) > 0 && limit >= 0 {
			if kind, nested := nextField(&op); kind == fieldRequestTxn {
				limit = remainingItems(nested, limit, depth-1)
			}
		}
	}
	return limit
}

// nextField removes the first field from an encoded protobuf message. It returns the field's number
// and, for a length-delimited field, its content. If the field is malformed, nextField discards the
// rest of the message, and leaves it to the decoder to report the error.
func nextField(message *[]byte) (number protowire.Number, content []byte) {
	number, kind, size := protowire.ConsumeField(*message)
	if size < 0 {
		*message = nil
		return 0, nil
	}
	if kind == protowire.BytesType {
		_, _, tag := protowire.ConsumeTag(*message)
		content, _ = protowire.ConsumeBytes((*message)[tag:])
	}
	*message = (*message)[size:]
	return number, content
}

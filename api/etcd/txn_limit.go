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

// maxTxnItems limits the operations and comparisons of all levels of a transaction together.
func (s *server) maxTxnItems() int { return s.MaxTxnOps * max(s.MaxTxnOps, 3) }

// checkTxnItems counts the operations of a transaction before they are decoded. An operation of two bytes
// takes over a hundred once decoded.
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

// nextField consumes a field of a message, and returns its content if it is length-delimited. A
// malformed field consumes the rest, which is left to the decoder to reject.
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

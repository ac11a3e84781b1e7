package etcd

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

func (s *server) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	op := rangeOp(r)
	result, err := s.readOp(ctx, op, r.Serializable)
	if err != nil {
		return nil, err
	}
	return rangeResponse(s.header(result.Revision), result, op.Range), nil
}

// RangeStream sends the keys of a range in several messages. Only the last message has the response
// header and the count of keys.
func (s *server) RangeStream(r *pb.RangeRequest, stream pb.KV_RangeStreamServer) error {
	op := rangeOp(r)
	result, err := s.readOp(stream.Context(), op, r.Serializable)
	if err != nil {
		return err
	}
	// Audit here, because the stream interceptor does not see the request.
	s.audit(stream.Context(), pb.KV_RangeStream_FullMethodName, r, nil, nil)
	start, size := 0, 0
	for i, v := range result.Versions {
		if size >= batchBytes {
			chunk := &pb.RangeResponse{Kvs: keyValues(result.Versions[start:i], op.Range)}
			if err := s.sendBounded(stream, &pb.RangeStreamResponse{RangeResponse: chunk}); err != nil {
				return err
			}
			start, size = i, 0
		}
		size += v.Size()
	}
	rest := *result
	rest.Versions = rest.Versions[start:]
	return s.sendBounded(stream, &pb.RangeStreamResponse{RangeResponse: rangeResponse(s.header(rest.Revision), &rest, op.Range)})
}

func (s *server) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	result, err := s.writeOp(ctx, putOp(r), r)
	if err != nil {
		return nil, err
	}
	return putResponse(s.header(result.Revision), result), nil
}

func (s *server) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	result, err := s.writeOp(ctx, deleteOp(r), r)
	if err != nil {
		return nil, err
	}
	return deleteResponse(s.header(result.Revision), result), nil
}

func (s *server) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	parser := txnParser{remaining: s.maxTxnItems()}
	op, err := parser.txn(r, s.MaxTxnOps)
	if err != nil {
		return nil, err
	}
	var result *etcd.Result
	if op.Writes() {
		result, err = s.writeOp(ctx, op, r)
	} else {
		result, err = s.readOp(ctx, op, parser.serializable && !parser.linearizable)
	}
	if err != nil {
		return nil, err
	}
	return txnResponse(s.header(result.Revision), op.Txn, result), nil
}

// Compact compacts the store's history. It ignores the request's physical flag, which asks to wait
// until the compacted rows are removed, because no read depends on that removal.
func (s *server) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	result, err := s.apply(ctx, &etcd.Compact{Revision: r.Revision})
	if err != nil {
		return nil, err
	}
	return &pb.CompactionResponse{Header: s.header(result.Revision)}, nil
}

func (s *server) readOp(ctx context.Context, op etcd.Op, serializable bool) (*etcd.Result, error) {
	return read[etcd.Result](ctx, s, readMode(serializable), &etcd.Read{Op: op})
}

func (s *server) writeOp(ctx context.Context, op etcd.Op, request proto.Message) (*etcd.Result, error) {
	size := proto.Size(request)
	if size > s.MaxRequestBytes {
		return nil, rpctypes.ErrGRPCRequestTooLarge
	}
	return s.write(ctx, op, size)
}

func readMode(serializable bool) mvcc.Mode {
	if serializable {
		return mvcc.Stale
	}
	return mvcc.Consistent
}

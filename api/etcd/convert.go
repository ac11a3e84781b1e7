package etcd

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/kv/etcd"
)

func span(key, end []byte) etcd.Span { return etcd.Span{Key: string(key), End: string(end)} }

func rangeOp(r *pb.RangeRequest) etcd.Op {
	return etcd.Op{Range: &etcd.Range{
		Span: span(r.Key, r.RangeEnd), Limit: r.Limit, Revision: r.Revision,
		Order: etcd.Order(r.SortOrder), SortBy: etcd.Field(r.SortTarget), KeysOnly: r.KeysOnly, CountOnly: r.CountOnly,
		MinMod: r.MinModRevision, MaxMod: r.MaxModRevision, MinCreate: r.MinCreateRevision, MaxCreate: r.MaxCreateRevision,
	}}
}

func putOp(r *pb.PutRequest) etcd.Op {
	return etcd.Op{Put: &etcd.Put{
		Key: string(r.Key), Value: r.Value, Lease: r.Lease, Previous: r.PrevKv, KeepValue: r.IgnoreValue, KeepLease: r.IgnoreLease,
	}}
}

func deleteOp(r *pb.DeleteRangeRequest) etcd.Op {
	return etcd.Op{Delete: &etcd.Delete{Span: span(r.Key, r.RangeEnd), Previous: r.PrevKv}}
}

func comparison(c *pb.Compare) (etcd.Compare, error) {
	out := etcd.Compare{Span: span(c.Key, c.RangeEnd), Relation: etcd.Relation(c.Result)}
	switch c.Target {
	case pb.Compare_VERSION:
		out.Field, out.Number = etcd.FieldVersion, c.GetVersion()
	case pb.Compare_CREATE:
		out.Field, out.Number = etcd.FieldCreate, c.GetCreateRevision()
	case pb.Compare_MOD:
		out.Field, out.Number = etcd.FieldMod, c.GetModRevision()
	case pb.Compare_LEASE:
		out.Field, out.Number = etcd.FieldLease, c.GetLease()
	case pb.Compare_VALUE:
		out.Field, out.Value = etcd.FieldValue, c.GetValue()
	default:
		return out, status.Errorf(codes.InvalidArgument, "unknown comparison target %d", c.Target)
	}
	if out.Relation < etcd.Equal || out.Relation > etcd.NotEqual {
		return out, status.Errorf(codes.InvalidArgument, "unknown comparison result %d", c.Result)
	}
	return out, nil
}

// txnParser converts a transaction and limits its operations.
type txnParser struct {
	// remaining is how many more operations and comparisons are allowed, counted across all nested
	// transactions.
	remaining int
	// serializable and linearizable report whether the transaction has at least one range of that
	// kind.
	serializable, linearizable bool
}

// txn converts r to an operation. The longest of r's three lists (comparisons, success and failure)
// may have at most maxOps items. The limit for each nested transaction is maxOps minus the length
// of that list.
func (p *txnParser) txn(r *pb.TxnRequest, maxOps int) (op etcd.Op, err error) {
	maxOps -= max(len(r.Compare), len(r.Success), len(r.Failure))
	p.remaining -= len(r.Compare) + len(r.Success) + len(r.Failure)
	if maxOps < 0 || p.remaining < 0 {
		return op, rpctypes.ErrGRPCTooManyOps
	}
	t := &etcd.Transaction{If: make([]etcd.Compare, len(r.Compare))}
	for i, c := range r.Compare {
		t.If[i], err = comparison(c)
		if err != nil {
			return op, err
		}
	}
	t.Then, err = p.branch(r.Success, maxOps)
	if err != nil {
		return op, err
	}
	t.Else, err = p.branch(r.Failure, maxOps)
	return etcd.Op{Txn: t}, err
}

func (p *txnParser) branch(requests []*pb.RequestOp, maxOps int) (ops []etcd.Op, err error) {
	ops = make([]etcd.Op, len(requests))
	for i, request := range requests {
		switch r := request.Request.(type) {
		case *pb.RequestOp_RequestRange:
			ops[i] = rangeOp(r.RequestRange)
			p.serializable = p.serializable || r.RequestRange.Serializable
			p.linearizable = p.linearizable || !r.RequestRange.Serializable
		case *pb.RequestOp_RequestPut:
			ops[i] = putOp(r.RequestPut)
		case *pb.RequestOp_RequestDeleteRange:
			ops[i] = deleteOp(r.RequestDeleteRange)
		case *pb.RequestOp_RequestTxn:
			ops[i], err = p.txn(r.RequestTxn, maxOps)
			if err != nil {
				return nil, err
			}
		}
	}
	return ops, nil
}

// keyValue converts v to its protobuf message, and returns nil for nil. The message shares the
// bytes of v.Value.
func keyValue(v *etcd.Version) *mvccpb.KeyValue {
	if v == nil {
		return nil
	}
	return keyValues([]*etcd.Version{v}, &etcd.Range{})[0]
}

// keyValues converts the versions that q returned, with three allocations in all.
func keyValues(versions []*etcd.Version, q *etcd.Range) []*mvccpb.KeyValue {
	size := 0
	for _, v := range versions {
		size += len(v.Key)
	}
	keys, messages := make([]byte, 0, size), make([]mvccpb.KeyValue, len(versions))
	out := make([]*mvccpb.KeyValue, len(versions))
	for i, v := range versions {
		m := &messages[i]
		keys = append(keys[len(keys):], v.Key...)
		m.Key, m.CreateRevision, m.ModRevision, m.Version = keys, v.CreateRevision, v.ModRevision, v.Version
		if !q.KeysOnly {
			m.Value = v.Value
		}
		// Like etcd 3.7, omit the lease from a keys-only range unless it is sorted by value.
		if !q.KeysOnly || q.SortBy == etcd.FieldValue {
			m.Lease = v.Lease
		}
		out[i] = m
	}
	return out
}

func rangeResponse(h *pb.ResponseHeader, r *etcd.Result, q *etcd.Range) *pb.RangeResponse {
	return &pb.RangeResponse{Header: h, Kvs: keyValues(r.Versions, q), More: r.More, Count: r.Count}
}

func putResponse(h *pb.ResponseHeader, r *etcd.Result) *pb.PutResponse {
	response := &pb.PutResponse{Header: h}
	if len(r.Versions) > 0 {
		response.PrevKv = keyValue(r.Versions[0])
	}
	return response
}

func deleteResponse(h *pb.ResponseHeader, r *etcd.Result) *pb.DeleteRangeResponse {
	return &pb.DeleteRangeResponse{Header: h, Deleted: r.Count, PrevKvs: keyValues(r.Versions, &etcd.Range{})}
}

func txnResponse(h *pb.ResponseHeader, t *etcd.Transaction, r *etcd.Result) *pb.TxnResponse {
	response := &pb.TxnResponse{Header: h, Succeeded: r.Succeeded}
	for i, op := range t.Branch(r.Succeeded) {
		response.Responses = append(response.Responses, opResponse(op, &r.Results[i]))
	}
	return response
}

func opResponse(op etcd.Op, r *etcd.Result) *pb.ResponseOp {
	h, out := &pb.ResponseHeader{Revision: r.Revision}, new(pb.ResponseOp)
	switch {
	case op.Range != nil:
		out.Response = &pb.ResponseOp_ResponseRange{ResponseRange: rangeResponse(h, r, op.Range)}
	case op.Put != nil:
		out.Response = &pb.ResponseOp_ResponsePut{ResponsePut: putResponse(h, r)}
	case op.Delete != nil:
		out.Response = &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: deleteResponse(h, r)}
	case op.Txn != nil:
		out.Response = &pb.ResponseOp_ResponseTxn{ResponseTxn: txnResponse(&pb.ResponseHeader{}, op.Txn, r)}
	}
	return out
}

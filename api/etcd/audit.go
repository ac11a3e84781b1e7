package etcd

import (
	"context"
	"path"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/muster-sd/muster/internal/audit"
	"github.com/muster-sd/muster/kv/etcd"
)

// audit adds a call to the audit log if the call writes, authenticates, saves a snapshot, reads
// keys under audit_read_prefixes, or was denied. err is the error that the client receives. request
// and response may be nil.
func (s *server) audit(ctx context.Context, method string, request, response any, err error) {
	if s.Audit == nil {
		return
	}
	r := audit.Record{Result: auditResult(err), Routine: method == pb.Lease_LeaseKeepAlive_FullMethodName}
	if r.Result != audit.Denied && !audited(method, request) && !s.auditedRead(request, response) {
		return
	}
	client := clientOf(ctx)
	r.Protocol, r.Source, r.Operation, r.Objects = "etcd", client.String(), path.Base(method), s.auditObjects(request, response)
	// The transaction's comparisons selected a branch without writes.
	if txn, ok := request.(*pb.TxnRequest); ok && err == nil && len(r.Objects) == 0 {
		r.Objects, r.Result = txnObjects(nil, txn, nil, nil), audit.Failed
	}
	r.User = audit.CertificateName(client.tls)
	if login, ok := request.(*pb.AuthenticateRequest); ok {
		if login.Password != "" {
			s.Audit.Identify(&r, login.Password)
		}
	} else if token, err := s.token(ctx); err == nil {
		s.Audit.Identify(&r, token)
	}
	s.Audit.Add(r)
}

// audited reports whether a call belongs in the audit log even if it was not denied.
func audited(method string, request any) bool {
	switch r := request.(type) {
	case *pb.PutRequest, *pb.DeleteRangeRequest, *pb.CompactionRequest, *pb.AuthenticateRequest,
		*pb.LeaseGrantRequest, *pb.LeaseRevokeRequest, *pb.LeaseKeepAliveRequest:
		return true
	case *pb.TxnRequest:
		return len(txnObjects(nil, r, nil, nil)) > 0
	case *pb.AlarmRequest:
		return r.Action != pb.AlarmRequest_GET
	}
	switch method {
	case pb.Maintenance_Snapshot_FullMethodName, methodLock, methodUnlock, methodCampaign, methodProclaim, methodResign:
		return true
	}
	return false
}

// auditedRead reports whether a call that writes nothing reads keys below audit_read_prefixes.
func (s *server) auditedRead(request, response any) bool {
	switch r := request.(type) {
	case *pb.TxnRequest:
		executed, _ := response.(*pb.TxnResponse)
		return len(txnObjects(nil, r, executed, s.recordsRange)) > 0
	case keyRange:
		return s.recordsRange(r)
	}
	return false
}

func (s *server) recordsRange(r keyRange) bool {
	span := etcd.Span{Key: string(r.GetKey()), End: string(r.GetRangeEnd())}
	return s.Audit.RecordsRange(span.Key, span.Contains)
}

// auditWatch records the creation of a watch, or the error that refuses or ends it.
func (ws *watchStream) auditWatch(w *watch, err error) {
	if ws.Audit != nil {
		ws.audit(ws.ctx, pb.Watch_Watch_FullMethodName, &pb.WatchCreateRequest{Key: []byte(w.span.Key), RangeEnd: []byte(w.span.End)}, nil, err)
	}
}

func auditResult(err error) audit.Result {
	switch err {
	case nil:
		return audit.OK
	case rpctypes.ErrGRPCPermissionDenied, rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCUserEmpty, rpctypes.ErrGRPCAuthFailed:
		return audit.Denied
	case rpctypes.ErrGRPCTimeout, rpctypes.ErrGRPCStopped:
		return audit.Unknown
	}
	if code := status.Code(err); code == codes.Canceled || code == codes.DeadlineExceeded {
		return audit.Unknown
	}
	return audit.Failed
}

// auditObjects returns the keys or the lease of a call.
func (s *server) auditObjects(request, response any) []string {
	if granted, ok := response.(*pb.LeaseGrantResponse); ok && granted != nil {
		return []string{strconv.FormatInt(granted.ID, 16)}
	}
	switch r := request.(type) {
	case *pb.TxnRequest:
		executed, _ := response.(*pb.TxnResponse)
		return txnObjects(nil, r, executed, func(read keyRange) bool { return executed == nil || s.recordsRange(read) })
	case *pb.AlarmRequest:
		return []string{r.Action.String() + " " + r.Alarm.String()}
	case *pb.CompactionRequest:
		return []string{strconv.FormatInt(r.Revision, 10)}
	case *pb.PutRequest:
		return []string{string(r.Key)}
	case keyRange:
		return []string{rangeName(r)}
	case interface{ GetID() int64 }:
		return []string{strconv.FormatInt(r.GetID(), 16)}
	case protoreflect.ProtoMessage:
		return lockObject(r.ProtoReflect())
	}
	return nil
}

// keyRange is a request for a key or a range of keys.
type keyRange interface {
	GetKey() []byte
	GetRangeEnd() []byte
}

func rangeName(r keyRange) string {
	if len(r.GetRangeEnd()) == 0 {
		return string(r.GetKey())
	}
	return "[" + string(r.GetKey()) + ", " + string(r.GetRangeEnd()) + ")"
}

// txnObjects appends a description of each write in the transaction r to names. executed is the
// response to r, and selects the branch that ran. If executed is nil, both branches are included.
// Reads are included only if withRead is not nil and returns true for them.
func txnObjects(names []string, r *pb.TxnRequest, executed *pb.TxnResponse, withRead func(keyRange) bool) []string {
	for i, branch := range [][]*pb.RequestOp{r.Success, r.Failure} {
		if executed != nil && executed.Succeeded != (i == 0) {
			continue
		}
		for j, op := range branch {
			switch op := op.GetRequest().(type) {
			case *pb.RequestOp_RequestPut:
				names = append(names, "put "+string(op.RequestPut.GetKey()))
			case *pb.RequestOp_RequestDeleteRange:
				names = append(names, "delete "+rangeName(op.RequestDeleteRange))
			case *pb.RequestOp_RequestRange:
				if withRead != nil && withRead(op.RequestRange) {
					names = append(names, "range "+rangeName(op.RequestRange))
				}
			case *pb.RequestOp_RequestTxn:
				var inner *pb.TxnResponse
				if j < len(executed.GetResponses()) {
					inner = executed.Responses[j].GetResponseTxn()
				}
				if op.RequestTxn != nil {
					names = txnObjects(names, op.RequestTxn, inner, withRead)
				}
			}
		}
	}
	return names
}

// lockObject returns the key or name in a request of the Lock and Election services.
func lockObject(m protoreflect.Message) []string {
	if lockMessages.ByName(m.Descriptor().Name()) != m.Descriptor() {
		return nil
	}
	fields := m.Descriptor().Fields()
	if leader := fields.ByName("leader"); leader != nil {
		return lockObject(m.Get(leader).Message())
	}
	for _, name := range []protoreflect.Name{"key", "name"} {
		if field := fields.ByName(name); field != nil {
			return []string{string(m.Get(field).Bytes())}
		}
	}
	return nil
}

package conformance

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
)

// pair sends each request to both etcd and Muster, and compares the responses.
type pair struct {
	t            *testing.T
	etcd, muster *grpc.ClientConn
	compared     int
	differences  int
}

func newPair(t *testing.T, etcd, muster string) *pair {
	dial := func(endpoint string) *grpc.ClientConn {
		conn, err := grpc.NewClient(endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64<<20)))
		check(t, err)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	return &pair{t: t, etcd: dial(etcd), muster: dial(muster)}
}

// streamedRange is a request for RangeStream.
type streamedRange struct{ *pb.RangeRequest }

// do sends request to both servers and compares their responses. It returns the revision in etcd's
// response, or 0 after an error.
func (p *pair) do(request proto.Message) int64 {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), timeout)
	defer cancel()
	want, err := invoke(ctx, p.etcd, request)
	if r, ok := request.(streamedRange); ok && (status.Code(err) == codes.Unimplemented || r.SortTarget != pb.RangeRequest_KEY) {
		want, err = invoke(ctx, p.etcd, r.RangeRequest) // only Muster sorts and filters streamed ranges
	}
	p.compare(request, outcome(want, err), outcome(invoke(ctx, p.muster, request)))
	return want.GetHeader().GetRevision()
}

func (p *pair) compare(request, want, got proto.Message) {
	p.t.Helper()
	p.compared++
	if proto.Equal(normalize(want), normalize(got)) {
		return
	}
	p.t.Errorf("%T %.1500v\netcd:   %.1500v\nMuster: %.1500v", request, request, want, got)
	if p.differences++; p.differences == 10 {
		p.t.FailNow()
	}
}

type response interface {
	proto.Message
	GetHeader() *pb.ResponseHeader
}

func outcome(r response, err error) proto.Message {
	if err != nil {
		return status.Convert(err).Proto()
	}
	return r
}

// normalize removes what depends on the cluster's identity or on time, and sorts unordered lists.
func normalize(m proto.Message) proto.Message {
	_ = protorange.Range(m.ProtoReflect(), func(path protopath.Values) error { // the callback never fails
		field, ok := path.Index(-1).Value.Interface().(interface{ Interface() proto.Message })
		if !ok {
			return nil
		}
		switch m := field.Interface().(type) {
		case *pb.ResponseHeader:
			m.ClusterId, m.MemberId, m.RaftTerm = 0, 0, 0
		case *pb.WatchResponse:
			if m.CompactRevision != 0 {
				m.Header.Revision = 0 // etcd leaves it unset
			}
		case *pb.LeaseTimeToLiveResponse:
			m.TTL = min(m.TTL, 1)
			slices.SortFunc(m.Keys, bytes.Compare)
		case *pb.LeaseLeasesResponse:
			slices.SortFunc(m.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
		}
		return nil
	})
	return m
}

func invoke(ctx context.Context, conn *grpc.ClientConn, request proto.Message) (response, error) {
	kv, leases := pb.NewKVClient(conn), pb.NewLeaseClient(conn)
	switch r := request.(type) {
	case *pb.RangeRequest:
		return kv.Range(ctx, r)
	case streamedRange:
		return mergeRangeStream(ctx, kv, r.RangeRequest)
	case *pb.PutRequest:
		return kv.Put(ctx, r)
	case *pb.DeleteRangeRequest:
		return kv.DeleteRange(ctx, r)
	case *pb.TxnRequest:
		return kv.Txn(ctx, r)
	case *pb.CompactionRequest:
		return kv.Compact(ctx, r)
	case *pb.LeaseGrantRequest:
		return leases.LeaseGrant(ctx, r)
	case *pb.LeaseRevokeRequest:
		return leases.LeaseRevoke(ctx, r)
	case *pb.LeaseTimeToLiveRequest:
		return leases.LeaseTimeToLive(ctx, r)
	case *pb.LeaseLeasesRequest:
		return leases.LeaseLeases(ctx, r)
	case *pb.LeaseKeepAliveRequest:
		return keepAliveOnce(ctx, leases, r)
	case lockCall:
		return r.invoke(ctx, conn)
	case *pb.AlarmRequest:
		return pb.NewMaintenanceClient(conn).Alarm(ctx, r)
	}
	panic(fmt.Sprintf("no method takes %T", request))
}

func mergeRangeStream(ctx context.Context, kv pb.KVClient, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	stream, err := kv.RangeStream(ctx, r)
	if err != nil {
		return nil, err
	}
	for merged := (&pb.RangeResponse{}); ; {
		chunk, err := stream.Recv()
		if err == io.EOF {
			return merged, nil
		} else if err != nil {
			return nil, err
		}
		proto.Merge(merged, chunk.RangeResponse)
	}
}

func keepAliveOnce(ctx context.Context, leases pb.LeaseClient, r *pb.LeaseKeepAliveRequest) (*pb.LeaseKeepAliveResponse, error) {
	stream, err := leases.LeaseKeepAlive(ctx)
	if err != nil {
		return nil, err
	}
	_ = stream.Send(r) // Recv returns the error
	return stream.Recv()
}

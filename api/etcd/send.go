package etcd

import (
	"context"
	"iter"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/muster-sd/muster/api/internal/grpcbudget"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

// rangeKey identifies the content of a range response. Concurrent responses with an equal rangeKey
// share one encoding.
type rangeKey struct {
	etcd.Range
	revision int64
	first    *etcd.Version
}

// encodedRange replaces [server.Range] for gRPC calls. If several clients wait for the same large
// result, it encodes the result only once.
func (s *server) encodedRange(ctx context.Context, request any) (any, error) {
	r := request.(*pb.RangeRequest)
	op := rangeOp(r)
	result, err := s.readOp(ctx, op, r.Serializable)
	if err != nil {
		return nil, err
	}
	size := 0
	for _, v := range result.Versions {
		if size += v.Size(); r.KeysOnly {
			size -= len(v.Value)
		}
	}
	if size <= memory.Small {
		return rangeResponse(s.header(result.Revision), result, op.Range), nil
	}
	head := &pb.RangeResponse{Header: s.header(result.Revision), More: result.More, Count: result.Count}
	return grpcbudget.Encode(ctx, s.Budget, head, grpcbudget.Body{
		Bytes: size, Key: rangeKey{*op.Range, result.Revision, result.Versions[0]},
		Parts: func(yield func(proto.Message) bool) {
			for versions := range pieces(result.Versions, (*etcd.Version).Size) {
				if !yield(&pb.RangeResponse{Kvs: keyValues(versions, op.Range)}) {
					return
				}
			}
		},
	})
}

// pieces splits items into consecutive slices of about pieceBytes bytes each.
func pieces[T any](items []T, size func(T) int) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		start, bytes := 0, 0
		for i, item := range items {
			if bytes += size(item); bytes < pieceBytes && i < len(items)-1 {
				continue
			}
			if !yield(items[start : i+1]) {
				return
			}
			start, bytes = i+1, 0
		}
	}
}

// sendBounded waits for room in the memory budget, and then sends m on a gRPC stream.
func (s *server) sendBounded(stream grpc.ServerStream, m proto.Message) error {
	encoded, err := grpcbudget.Message(stream.Context(), s.Budget, m)
	if err != nil {
		return err
	}
	return stream.SendMsg(encoded)
}

// eventsKey identifies the events of a watch response. Concurrent responses with an equal eventsKey
// share one encoding.
type eventsKey struct {
	selection
	first, last event
}

func (ws *watchStream) sendEvents(d delivery) error {
	for events := d.events; len(events) > 0; {
		n := len(events)
		if d.fragment {
			n = fragmentLength(events, ws.MaxRequestBytes)
		}
		if err := ws.sendFragment(d.watch, events[:n], n < len(events)); err != nil {
			return err
		}
		events, d.active = events[n:], true
	}
	return nil
}

func (ws *watchStream) sendFragment(w *watch, events []event, more bool) error {
	response, size := &pb.WatchResponse{Header: ws.current, WatchId: w.id, Fragment: more}, 0
	for _, e := range events {
		size += e.size()
	}
	if size <= memory.Small {
		return ws.stream.Send(withEvents(response, events))
	}
	body := grpcbudget.Body{
		Bytes: size, Key: eventsKey{w.selection, events[0], events[len(events)-1]},
		Parts: func(yield func(proto.Message) bool) {
			for part := range pieces(events, event.size) {
				if !yield(withEvents(new(pb.WatchResponse), part)) {
					return
				}
			}
		},
	}
	for {
		var err error
		if call := gatewayCallOf(ws.ctx); call != nil {
			err = call.sendBuilt(size, func() proto.Message { return withEvents(response, events) })
		} else if encoded, failed := grpcbudget.Encode(ws.ctx, ws.Budget, response, body); failed == nil {
			err = ws.stream.SendMsg(encoded)
		} else {
			err = failed
		}
		if mvcc.CodeOf(err) != mvcc.RetryLater { // a watch keeps waiting for memory, without a limit
			return err
		}
	}
}

func withEvents(response *pb.WatchResponse, events []event) *pb.WatchResponse {
	for _, e := range events {
		response.Events = append(response.Events, e.message())
	}
	return response
}

// fragmentLength returns how many events fit into limit bytes, but at least one.
func fragmentLength(events []event, limit int) int {
	for i, e := range events {
		if limit -= 1 + protowire.SizeBytes(proto.Size(e.message())); limit < 0 {
			return max(i, 1)
		}
	}
	return len(events)
}

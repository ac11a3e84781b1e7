package conformance

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// watchPair is a watch stream at each server of a pair.
type watchPair struct {
	*pair
	want, got *watchStream
	watches   map[int64]*pb.WatchCreateRequest
	close     context.CancelFunc
}

func (p *pair) openWatch() *watchPair {
	ctx, cancel := context.WithTimeout(p.t.Context(), timeout)
	return &watchPair{p, openWatchStream(ctx, p.t, p.etcd), openWatchStream(ctx, p.t, p.muster), map[int64]*pb.WatchCreateRequest{}, cancel}
}

func (w *watchPair) create(r *pb.WatchCreateRequest) {
	if created := w.exchange(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}); !created.Canceled {
		w.watches[created.WatchId] = r
	}
}

func (w *watchPair) exchange(r *pb.WatchRequest) *pb.WatchResponse {
	check(w.t, w.want.Send(r))
	check(w.t, w.got.Send(r))
	want := w.want.await(isControl)
	w.compare(r, want, w.got.await(isControl))
	return want
}

// finish compares all events up to the current revision, cancels the watches and returns the number of events.
func (w *watchPair) finish(revision int64) (events int) {
	defer w.close()
	if len(w.watches) == 0 {
		return 0
	}
	w.want.awaitProgress(revision)
	w.got.awaitProgress(revision)
	for id, r := range w.watches {
		events += len(w.want.received(id).Events)
		w.compare(r, w.want.received(id), w.got.received(id))
	}
	for id := range w.watches {
		w.exchange(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}})
	}
	return events
}

func isControl(r *pb.WatchResponse) bool { return r.Created || r.Canceled }

// watchStream is a client's Watch stream. It merges all events of each watch into one response,
// because etcd and Muster may divide the events into responses differently.
type watchStream struct {
	pb.Watch_WatchClient
	t        *testing.T
	merged   map[int64]*pb.WatchResponse
	complete map[int64]int64 // the last revision that each watch has received in full
}

func openWatchStream(ctx context.Context, t *testing.T, conn *grpc.ClientConn) *watchStream {
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	check(t, err)
	return &watchStream{stream, t, map[int64]*pb.WatchResponse{}, map[int64]int64{}}
}

func (s *watchStream) received(id int64) *pb.WatchResponse {
	if s.merged[id] == nil {
		s.merged[id] = &pb.WatchResponse{}
	}
	return s.merged[id]
}

// await collects events until a response matches.
func (s *watchStream) await(match func(*pb.WatchResponse) bool) *pb.WatchResponse {
	s.t.Helper()
	for {
		r, err := s.Recv()
		check(s.t, err)
		if len(r.Events) > 0 {
			if first := r.Events[0].Kv.ModRevision; first <= s.complete[r.WatchId] {
				s.t.Errorf("watch %d received revision %d after all of revision %d", r.WatchId, first, s.complete[r.WatchId])
			}
			if !r.Fragment {
				s.complete[r.WatchId] = r.Events[len(r.Events)-1].Kv.ModRevision
			}
			all := s.received(r.WatchId)
			all.Events, all.Fragment = append(all.Events, r.Events...), all.Fragment || r.Fragment
		}
		if match(r) {
			return r
		}
	}
}

// awaitProgress repeats its request, because etcd ignores it while a watch is catching up.
func (s *watchStream) awaitProgress(revision int64) {
	stop := make(chan struct{})
	defer func() { stop <- struct{}{} }()
	go func() {
		for tick := time.Tick(20 * time.Millisecond); ; {
			_ = s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}) // Recv returns the error
			select {
			case <-tick:
			case <-stop:
				return
			}
		}
	}()
	s.await(func(r *pb.WatchResponse) bool { return r.WatchId == -1 && r.Header.Revision >= revision })
}

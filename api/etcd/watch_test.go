package etcd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/muster-sd/muster/api/internal/grpcbudget"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

// rig connects a watch stream to a table. Its channels are unbuffered, so the server blocks
// as soon as the test stops reading.
type rig struct {
	Store
	Cluster
	grpc.ServerStream

	t          *testing.T
	table      atomic.Pointer[etcd.Table]
	leaderless atomic.Bool
	denied     atomic.Bool
	requests   chan *pb.WatchRequest
	responses  chan *pb.WatchResponse
	done       chan error
}

func withRig(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, requests: make(chan *pb.WatchRequest, 100), responses: make(chan *pb.WatchResponse), done: make(chan error, 1)}
		r.table.Store(etcd.NewTable())
		s := &server{
			Store: r, Cluster: r, Port: r, Budget: testBudget(), MaxRequestBytes: 1000, ProgressNotifyInterval: 5 * time.Second}
		go func() { r.done <- s.Watch(r) }()
		defer close(r.requests)
		test(r)
	})
}

func testBudget() *memory.Budget {
	return memory.NewAgentBudget(func() memory.Limit { return memory.None })
}

func (*rig) Denied(string, error)            {}
func (*rig) Failed(string, error)            {}
func (*rig) Measure(string, time.Time, bool) {}

func (r *rig) Authorize(string, any) error {
	if r.denied.Load() {
		return rpctypes.ErrGRPCPermissionDenied
	}
	return nil
}

func (r *rig) Resolve(string) (*acl.Authorizer, error) { return nil, nil }
func (r *rig) ID() uint64                              { return 1 }
func (r *rig) Term() uint64                            { return 1 }
func (r *rig) Leader() (string, bool)                  { return "", !r.leaderless.Load() }

func (r *rig) Table(context.Context, mvcc.Mode, *mvcc.Watch) (*etcd.Table, error) {
	return r.table.Load(), nil
}

func (r *rig) Context() context.Context {
	socket, _ := net.Pipe()
	ctx := peer.NewContext(r.t.Context(), &peer.Peer{Addr: &client{Client: grpcbudget.NewClient(socket), address: "192.0.2.1:1"}})
	return metadata.NewIncomingContext(ctx, metadata.Pairs("hasleader", "true"))
}

func (r *rig) Recv() (*pb.WatchRequest, error) {
	if request := <-r.requests; request != nil {
		return request, nil
	}
	return nil, io.EOF
}

// SendMsg receives a large response, which the server has already encoded.
func (r *rig) SendMsg(m any) error {
	buffers, response := m.(*grpcbudget.Encoded).Take(), new(pb.WatchResponse)
	defer buffers.Free()
	if err := proto.Unmarshal(buffers.Materialize(), response); err != nil {
		return err
	}
	return r.Send(response)
}

func (r *rig) Send(response *pb.WatchResponse) error {
	select {
	case r.responses <- response:
		return nil
	case <-r.t.Context().Done():
		return io.ErrClosedPipe
	}
}

func (r *rig) change(run func(*etcd.Txn) (*etcd.Result, error)) {
	x := r.table.Load().Txn(nil, 1, 1)
	if _, err := run(x); err != nil {
		r.t.Fatal(err)
	}
	r.table.Store(x.Commit())
	x.Notify()
}

func (r *rig) write(ops ...etcd.Op) {
	r.change(func(x *etcd.Txn) (*etcd.Result, error) {
		return x.Write(&etcd.Write{Op: etcd.Op{Txn: &etcd.Transaction{Then: ops}}, Quota: 1 << 30})
	})
}

func (r *rig) compact(revision int64) {
	r.change(func(x *etcd.Txn) (*etcd.Result, error) {
		defer x.Trim(&etcd.Trim{Floor: revision})
		return x.Compact(&etcd.Compact{Revision: revision})
	})
}

func put(key string, size int) etcd.Op {
	return etcd.Op{Put: &etcd.Put{Key: key, Value: make([]byte, size)}}
}

// request sends a request in the gateway's notation, in which "YQ==" is the key "a".
func (r *rig) request(text string) {
	request := new(pb.WatchRequest)
	if err := protojson.Unmarshal([]byte(text), request); err != nil {
		r.t.Fatal(err)
	}
	r.requests <- request
}

// drain returns the responses that arrive without the clock advancing.
func (r *rig) drain() (all []*pb.WatchResponse) {
	for {
		synctest.Wait()
		select {
		case response := <-r.responses:
			all = append(all, response)
		default:
			return all
		}
	}
}

func (r *rig) expect(want ...string) {
	r.t.Helper()
	var got []string
	for _, response := range r.drain() {
		text := fmt.Sprint(response.WatchId, ":")
		for _, e := range response.Events {
			text += fmt.Sprintf(" %v %s@%d", e.Type, e.Kv.Key, e.Kv.ModRevision)
			if e.PrevKv != nil {
				text += fmt.Sprint(" was ", e.PrevKv.ModRevision)
			}
		}
		switch {
		case response.Canceled:
			text += " canceled " + cmp.Or(response.CancelReason, fmt.Sprint(response.CompactRevision))
		case response.Created:
			text += " created"
		case response.Fragment:
			text += " ..."
		case len(response.Events) == 0:
			text += fmt.Sprint(" progress ", response.Header.Revision)
		}
		got = append(got, text)
	}
	if !slices.Equal(got, want) {
		r.t.Fatalf("got %q, want %q", got, want)
	}
}

func TestWatchOptions(t *testing.T) {
	withRig(t, func(r *rig) {
		r.write(put("a", 600), put("b", 600))
		r.write(etcd.Op{Delete: &etcd.Delete{Span: etcd.Span{Key: "a"}}})
		r.request(`{"create_request": {"key": "YQ==", "start_revision": 1, "prev_kv": true, "filters": ["NOPUT"], "watch_id": 1}}`)
		r.expect("1: created", "1: DELETE a@3 was 2")
		r.request(`{"create_request": {"range_end": "AA==", "start_revision": 2, "fragment": true, "filters": ["NODELETE"]}}`)
		r.expect("0: created", "0: PUT a@2 ...", "0: PUT b@2")
		r.write(put("z", 0))
		r.expect("0: PUT z@4")
		r.request(`{"create_request": {"key": "YQ==", "range_end": "YQ=="}}`)
		r.request(`{"cancel_request": {}}`)
		r.expect("-1: canceled mvcc: watcher range is empty", "0: canceled 0")
		r.compact(3)
		r.request(`{"create_request": {"key": "YQ==", "start_revision": 2}}`)
		r.request(`{"create_request": {"key": "YQ==", "start_revision": 3}}`)
		r.expect("2: created", "2: canceled 3", "3: created", "3: DELETE a@3")
	})
}

func TestWatchProgress(t *testing.T) {
	withRig(t, func(r *rig) {
		r.request(`{"create_request": {"key": "YQ==", "start_revision": 2, "progress_notify": true}}`)
		r.request(`{"progress_request": {}}`)
		r.expect("0: created")
		time.Sleep(5 * time.Second)
		r.expect()
		r.write(put("a", 0))
		r.write(put("b", 0))
		r.request(`{"progress_request": {}}`)
		r.expect("0: PUT a@2", "-1: progress 3")
		r.write(put("b", 0))
		r.write(put("b", 0))
		time.Sleep(5 * time.Second)
		r.expect()
		r.compact(5) // the idle cursor has advanced
		time.Sleep(5 * time.Second)
		r.expect("0: progress 5")
	})
}

func TestWatchesAreCompleteAndOrdered(t *testing.T) {
	withRig(t, func(r *rig) {
		const revisions, watches = 1500, 6
		for i := range revisions {
			r.write(put("a", 0), put("b", 0), put("c", 0))
			if i%(revisions/watches) == 0 {
				r.request(`{"create_request": {"range_end": "AA==", "start_revision": 1}}`)
			}
		}
		r.request(`{"progress_request": {}}`)
		all := r.drain()
		var seen [watches]int64
		for _, response := range all {
			if n := len(response.Events); n%3 != 0 || n > batchVersions+2 {
				t.Errorf("a batch has %d events", n)
			}
			for _, e := range response.Events {
				if want := 2 + seen[response.WatchId]/3; e.Kv.ModRevision != want {
					r.t.Fatalf("watch %d got revision %d, want %d", response.WatchId, e.Kv.ModRevision, want)
				}
				seen[response.WatchId]++
			}
		}
		if slices.Min(seen[:]) != 3*revisions || all[len(all)-1].WatchId != noWatchID {
			t.Errorf("got %v events; want %d each, followed by progress", seen, 3*revisions)
		}
	})
}

// A watch on a few keys skips most of the history, both while it catches up and afterwards. It must
// still receive every event for its keys.
func TestSparseWatchesAreComplete(t *testing.T) {
	withRig(t, func(r *rig) {
		random := rand.New(rand.NewPCG(1, 2))
		var watches []*pb.WatchCreateRequest
		got := map[int64][]int64{}
		for i := range 4000 {
			r.write(put(fmt.Sprintf("%03d", random.IntN(300)), 0))
			if i%100 == 0 {
				span := etcd.PrefixSpan(fmt.Sprintf("%03d", random.IntN(300))[:1+random.IntN(3)])
				watches = append(watches, &pb.WatchCreateRequest{Key: []byte(span.Key), RangeEnd: []byte(span.End), StartRevision: 1 + random.Int64N(int64(i)+50)})
				r.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: watches[len(watches)-1]}}
			}
			if random.IntN(200) == 0 || i == 3999 {
				for _, response := range r.drain() {
					for _, e := range response.Events {
						got[response.WatchId] = append(got[response.WatchId], e.Kv.ModRevision)
					}
				}
			}
		}
		for id, w := range watches {
			var want []int64
			for v := range r.table.Load().Changes(w.StartRevision) {
				if strings.HasPrefix(v.Key, string(w.Key)) {
					want = append(want, v.ModRevision)
				}
			}
			if !slices.Equal(got[int64(id)], want) {
				t.Errorf("%v: got %d events, want %d", w, len(got[int64(id)]), len(want))
			}
		}
	})
}

func TestBlockedWatcherRetainsOneBatch(t *testing.T) {
	withRig(t, func(r *rig) {
		for range 3 {
			r.write(put("a", batchBytes))
		}
		unsent := weak.Make(slices.Collect(r.table.Load().Changes(3))[0])
		r.request(`{"create_request": {"key": "YQ==", "start_revision": 1}}`)
		<-r.responses
		synctest.Wait()
		r.compact(4)
		if runtime.GC(); unsent.Value() != nil {
			t.Error("a compacted version is still in memory")
		}
		r.expect("0: PUT a@2", "0: canceled 4")
	})
}

func TestWatchEndsWithoutLeader(t *testing.T) {
	withRig(t, func(r *rig) {
		began := time.Now()
		r.leaderless.Store(true)
		if err := <-r.done; err != rpctypes.ErrGRPCNoLeader || time.Since(began) != leaderlessTimeout {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

// A watch whose start revision is the revision of the latest write must receive that write.
func TestWatchFromTheCurrentRevision(t *testing.T) {
	withRig(t, func(r *rig) {
		r.request(`{"create_request": {"key": "YQ=="}}`)
		r.expect("0: created")
		r.write(put("a", 0))
		r.expect("0: PUT a@2")
		r.request(`{"create_request": {"key": "YQ==", "start_revision": 2}}`)
		r.expect("1: created", "1: PUT a@2")
	})
}

func TestWatchFromLongAgoGetsTheNextRevision(t *testing.T) {
	withRig(t, func(r *rig) {
		r.write(put("a", 0))
		for range 1000 {
			r.write(put("b", 0))
		}
		r.request(`{"create_request": {"key": "YQ==", "start_revision": 1}}`)
		synctest.Wait()
		r.write(put("a", 0))
		var got []int64
		for _, response := range r.drain() {
			for _, e := range response.Events {
				got = append(got, e.Kv.ModRevision)
			}
		}
		if want := []int64{2, 1003}; !slices.Equal(got, want) {
			r.t.Errorf("got the revisions %v, want %v", got, want)
		}
	})
}

func TestFilterAffectsOnlyItsOwnWatch(t *testing.T) {
	withRig(t, func(r *rig) {
		r.request(`{"create_request": {"key": "YQ==", "filters": ["NOPUT"]}}`)
		r.request(`{"create_request": {"range_end": "AA==", "filters": ["NODELETE"]}}`)
		r.expect("0: created", "1: created")
		r.write(put("a", 0))
		r.expect("1: PUT a@2")
		r.write(deleteKey("a"))
		r.expect("0: DELETE a@3")
	})
}

func TestLastRevisionFollowsAFullBatch(t *testing.T) {
	withRig(t, func(r *rig) {
		r.request(`{"create_request": {"key": "YQ=="}}`)
		synctest.Wait() // the stream is blocked
		for range 4 {
			r.write(put("a", batchBytes))
		}
		r.request(`{"progress_request": {}}`)
		r.expect("0: created", "0: PUT a@2", "0: PUT a@3", "0: PUT a@4", "0: PUT a@5", "-1: progress 5")
	})
}

func TestCompactionSparesAWatchAtItsRevision(t *testing.T) {
	withRig(t, func(r *rig) {
		r.request(`{"create_request": {"key": "YQ==", "start_revision": 4}}`)
		r.expect("0: created")
		r.request(`{"create_request": {"key": "YQ=="}}`)
		synctest.Wait() // the stream is blocked
		for range 3 {
			r.write(put("a", 0))
		}
		r.compact(4)
		r.expect("1: created", "1: canceled 4", "0: PUT a@4")
	})
}

func TestProgressNeedsAStartedWatch(t *testing.T) {
	withRig(t, func(r *rig) {
		r.request(`{"progress_request": {}}`)
		r.expect()
		for range 2 {
			r.request(`{"create_request": {"key": "YQ==", "start_revision": 1, "progress_notify": true}}`)
		}
		r.request(`{"progress_request": {}}`)
		r.expect("0: created", "1: created", "-1: progress 1")
		time.Sleep(5 * time.Second)
		if got := r.drain(); len(got) != 2 {
			r.t.Errorf("got %v, want progress for each watch", got)
		}
	})
}

func TestActivityDoesNotHastenProgress(t *testing.T) {
	withRig(t, func(r *rig) {
		r.request(`{"create_request": {"key": "YQ=="}}`)
		r.request(`{"create_request": {"key": "Yg==", "progress_notify": true}}`)
		r.expect("0: created", "1: created")
		for i := range 50 {
			r.write(put("a", 0))
			r.expect(fmt.Sprint("0: PUT a@", 2+i))
			r.request(`{"cancel_request": {"watch_id": 9}}`)
			r.expect()
		}
	})
}

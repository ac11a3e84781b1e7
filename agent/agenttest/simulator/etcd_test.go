package simulator

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/etcd"
)

// etcdStore is an etcd client of one server.
type etcdStore struct{ conn *grpc.ClientConn }

// dialEtcd returns a client for each server.
func (h *history) dialEtcd() (clients []etcdStore) {
	for _, s := range h.servers {
		conn, err := grpc.NewClient("passthrough:///"+s.address(etcdPort), grpc.WithContextDialer(h.client.DialTCP), grpc.WithDisableRetry(),
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithConnectParams(grpc.ConnectParams{
				Backoff: backoff.Config{BaseDelay: 200 * time.Millisecond, Multiplier: 1, MaxDelay: 200 * time.Millisecond}, MinConnectTimeout: requestTime,
			}))
		if err != nil {
			h.t.Fatal(err)
		}
		context.AfterFunc(h.ctx, func() { _ = conn.Close() })
		clients = append(clients, etcdStore{conn})
	}
	return clients
}

func (e etcdStore) put(ctx context.Context, key, value string) error {
	_, err := pb.NewKVClient(e.conn).Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	return err
}

func (e etcdStore) get(ctx context.Context, key string) (string, error) {
	value, _, err := e.list(ctx, key)
	return value, err
}

func (e etcdStore) list(ctx context.Context, key string) (value string, revision int64, err error) {
	r, err := pb.NewKVClient(e.conn).Range(ctx, &pb.RangeRequest{Key: []byte(key)})
	if err == nil && len(r.Kvs) > 0 {
		value = string(r.Kvs[0].Value)
	}
	return value, r.GetHeader().GetRevision(), err
}

func (etcdStore) lookUp(v *state.View, key string) string {
	for version := range v.Etcd.Current(etcd.Span{Key: key}) {
		return string(version.Value)
	}
	return ""
}

// watchEtcd watches all keys, as an informer does: it resumes at any server after the last
// revision that it saw, and reads again if that revision is compacted.
func (h *history) watchEtcd(clients []etcdStore, key string, w *watcher) {
	random := h.random()
	for revision := int64(0); sleep(h.ctx, 100*time.Millisecond); {
		client := pick(random, clients...)
		if revision != 0 {
			h.trace.add("etcd watch resumes after revision %d", revision)
		} else if value, listed, err := client.list(h.ctx, key); err == nil {
			revision = listed
			w.deliver(value)
		} else {
			continue
		}
		revision = h.followEtcd(client, revision, key, w)
	}
}

// followEtcd checks the events of one stream. It returns the last revision, or zero after a
// compaction. Each revision of this workload has one event, except for those that a restore skips.
func (h *history) followEtcd(client etcdStore, revision int64, key string, w *watcher) int64 {
	ctx, cancel := context.WithCancel(h.ctx)
	defer cancel()
	stream, err := pb.NewWatchClient(client.conn).Watch(ctx)
	if err != nil {
		return revision
	}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: revision + 1,
	}}})
	for {
		r, err := stream.Recv()
		switch {
		case err != nil:
			return revision
		case r.CompactRevision != 0:
			h.trace.add("etcd watch was compacted at revision %d", r.CompactRevision)
			return 0
		case r.Canceled:
			return revision
		}
		for _, e := range r.Events {
			if revision++; e.Kv.ModRevision != revision {
				h.fail("an etcd watch received revision %d instead of %d", e.Kv.ModRevision, revision)
			}
			if string(e.Kv.Key) == key {
				w.deliver(string(e.Kv.Value))
			}
		}
	}
}

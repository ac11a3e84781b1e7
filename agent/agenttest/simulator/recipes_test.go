package simulator

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/etcd"
)

// startRecipes starts clients that run recipes, the patterns that applications build from single
// operations, such as locks and queues.
func (c *clients) startRecipes(etcd []etcdStore, tree zooKeeperStore) {
	limited := func(interval time.Duration, do func(context.Context, *rand.Rand)) {
		c.repeat(interval, func(r *rand.Rand) {
			ctx, cancel := context.WithTimeout(c.load, requestTime)
			defer cancel()
			do(ctx, r)
		})
	}
	for range 2 { // two clients of each kind, so that they compete
		limited(time.Second, c.compareAndSet)
		limited(2*time.Second, func(ctx context.Context, r *rand.Rand) { c.holdEtcdLock(ctx, r, etcd) })
	}
	limited(time.Second, c.transact)
	limited(time.Second, func(context.Context, *rand.Rand) { c.enqueue(tree) })
	limited(4*time.Second, func(ctx context.Context, r *rand.Rand) {
		request := &pb.CompactionRequest{Revision: c.reference.current().Etcd.Revision() - r.Int64N(5)}
		if _, err := pb.NewKVClient(pick(r, etcd...).conn).Compact(ctx, request); err == nil {
			c.trace.add("the etcd store was compacted")
		}
	})
	limited(time.Second, func(ctx context.Context, r *rand.Rand) { c.watchFromNow(ctx, pick(r, etcd...)) })
}

// compareAndSet checks that a conditional write replaces the version that the client has read, or nothing.
func (c *clients) compareAndSet(ctx context.Context, r *rand.Rand) {
	const key = "counter"
	index, value, began := uint64(0), unique(), c.reference.position()
	if e := entry(c.reference.since(began)[0].View, key); e != nil {
		index = e.ModifyIndex
	}
	got, err := c.request(ctx, pick(r, c.agents()...), fmt.Sprintf("PUT %s?cas=%d", keyPath(key), index), value, nil)
	failed := err == nil && strings.TrimSpace(got.body) == "false"
	c.writes.add(written{store: consulStore{}, key: key, value: value, refused: failed || refused(err)})
	steps := c.reference.since(began)
	at := slices.IndexFunc(steps, func(s step) bool { return consulStore{}.lookUp(s.View, key) == value })
	if at < 1 {
		if err == nil && !failed {
			c.fail("an acknowledged check-and-set is not in the committed log")
		}
		return
	}
	if c.trace.add("a check-and-set succeeded"); entry(steps[at-1].View, key) != nil && entry(steps[at-1].View, key).ModifyIndex != index {
		c.fail("a check-and-set of index %d replaced another version", index)
	}
}

// transact writes two keys at once, and checks that a read of both never finds them different.
func (c *clients) transact(ctx context.Context, r *rand.Rand) {
	value := unique()
	set := `{"KV": {"Verb": "set", "Key": "pair/%s", "Value": "` + base64.StdEncoding.EncodeToString([]byte(value)) + `"}}`
	_, err := c.request(ctx, pick(r, c.agents()...), "PUT /v1/txn", fmt.Sprintf("["+set+","+set+"]", "a", "b"), nil)
	c.writes.add(written{store: consulStore{}, key: "pair/a", value: value, refused: refused(err)})
	var pair []struct{ Value string }
	if _, err := c.request(ctx, pick(r, c.agents()...), "GET /v1/kv/pair/?recurse&stale", "", &pair); err == nil {
		if c.trace.add("a transaction was read"); len(pair) != 2 || pair[0] != pair[1] {
			c.fail("a read found half of a transaction: %v", pair)
		}
	}
}

// enqueue creates and deletes a sequential znode. The path in the reply must belong to the znode
// that this request created.
func (c *clients) enqueue(z zooKeeperStore) {
	value, began := unique(), c.reference.position()
	path, err := z.conn.Create("/item-", []byte(value), zk.FlagSequence, zk.WorldACL(zk.PermAll))
	if err != nil {
		return
	}
	c.trace.add("a sequential znode was created")
	c.writes.add(written{store: z, value: value})
	if !slices.ContainsFunc(c.reference.since(began), func(s step) bool { return z.lookUp(s.View, path) == value }) {
		c.fail("the sequential znode %s does not have its creator's data", path)
	}
	_ = z.conn.Delete(path, -1)
}

// holdEtcdLock acquires an etcd lock or wins an etcd election. It verifies that this succeeds only
// for the owner of the oldest key.
func (c *clients) holdEtcdLock(ctx context.Context, r *rand.Rand, clients []etcdStore) {
	at := r.IntN(len(clients))
	leases := pb.NewLeaseClient(clients[at].conn)
	lease, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(ttl.Seconds())})
	if err != nil {
		return
	}
	defer leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: lease.ID})
	began, path := c.reference.position(), pick(r, "/v3/lock/lock", "/v3/election/campaign")
	body := fmt.Sprintf(`{"name": %q, "lease": "%d"}`, base64.StdEncoding.EncodeToString([]byte("mutex")), lease.ID)
	if _, err := c.requestAt(ctx, c.servers[at].address(etcdPort), "POST "+path, body, nil); err != nil {
		return
	}
	c.trace.add("%s succeeded", path)
	if !slices.ContainsFunc(c.reference.since(began), func(s step) bool { return lockOwner(s.View) == lease.ID }) {
		c.fail("%s succeeded for lease %d, whose key was never the oldest", path, lease.ID)
	}
	sleep(ctx, upTo(r, time.Second))
}

func lockOwner(v *state.View) (lease int64) {
	var oldest *etcd.Version
	for key := range v.Etcd.Current(etcd.Span{Key: "mutex/", End: "mutex0"}) {
		if oldest == nil || key.CreateRevision < oldest.CreateRevision {
			oldest, lease = key, key.Lease
		}
	}
	return lease
}

// watchFromNow starts an etcd watch while writes are in flight. The first event must have the
// revision directly after the revision in the watch's creation response.
func (c *clients) watchFromNow(ctx context.Context, client etcdStore) {
	stream, err := pb.NewWatchClient(client.conn).Watch(ctx)
	if err != nil {
		return
	}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}}}})
	created, err := stream.Recv()
	first, nextErr := stream.Recv()
	if errors.Join(err, nextErr) != nil || len(first.Events) == 0 {
		return
	}
	if c.trace.add("a new etcd watch received an event"); first.Events[0].Kv.ModRevision != created.Header.Revision+1 {
		c.fail("an etcd watch that began at revision %d first received %d", created.Header.Revision, first.Events[0].Kv.ModRevision)
	}
}

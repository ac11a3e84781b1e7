package e2e

import (
	"context"
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/e2e/zktest"
)

// storeSettings give etcd and ZooKeeper clients the management token, and allow sessions that outlast a test.
const storeSettings = `
acl { tokens { etcd = "fixture-management" zookeeper = "fixture-management" } }
zookeeper { max_session_timeout = "1h" }
`

// storeTTL is the TTL of recorded leases and znodes. A znode's TTL runs from the day of the recording.
const storeTTL = 30 * 365 * 24 * time.Hour

// storePorts are the etcd and ZooKeeper ports of an agent.
type storePorts struct{ etcd, zooKeeper int }

func newStorePorts(t *testing.T) storePorts {
	t.Helper()
	numbers := agenttest.Ports(t, 2)
	return storePorts{etcd: numbers[0], zooKeeper: numbers[1]}
}

func (s storePorts) hcl() string {
	return fmt.Sprintf("ports { etcd = %d zookeeper = %d }\n%s", s.etcd, s.zooKeeper, storeSettings)
}

func (s storePorts) etcdAddress() string      { return fmt.Sprintf("127.0.0.1:%d", s.etcd) }
func (s storePorts) zooKeeperAddress() string { return fmt.Sprintf("127.0.0.1:%d", s.zooKeeper) }

// etcdSet identifies etcd keys with history, a lease, and a bridge that publishes the leased key.
type etcdSet struct {
	Name      string `json:"name"` // of the bridged service, and the prefix of the keys
	Lease     int64  `json:"lease"`
	First     int64  `json:"first"` // the revision of the first of etcdChanges
	Last      int64  `json:"last"`
	Compacted int64  `json:"compacted"`
}

// etcdChanges are the values of one key in consecutive revisions. An empty value deletes the key.
func etcdChanges() []string { return []string{"one", "\x00\xff", "", "again"} }

type etcdClient struct {
	pb.KVClient
	pb.LeaseClient
	pb.WatchClient
}

func dialEtcd(t *testing.T, ports storePorts) etcdClient {
	t.Helper()
	conn, err := grpc.NewClient(ports.etcdAddress(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return etcdClient{pb.NewKVClient(conn), pb.NewLeaseClient(conn), pb.NewWatchClient(conn)}
}

// change puts a key, or deletes it if the value is empty, and returns the revision.
func (c etcdClient) change(t *testing.T, key, value string, lease int64) int64 {
	t.Helper()
	var response interface{ GetHeader() *pb.ResponseHeader }
	var err error
	if value == "" {
		response, err = c.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte(key)})
	} else {
		response, err = c.Put(t.Context(), &pb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease})
	}
	if err != nil {
		t.Fatalf("%s: %v", key, err)
	}
	return response.GetHeader().Revision
}

// createEtcdSet creates an etcdSet, and compacts the store up to the revision compact, which must
// precede the set.
func createEtcdSet(t *testing.T, p *proctest.Agent, ports storePorts, name string, compact int64) etcdSet {
	t.Helper()
	c := dialEtcd(t, ports)
	lease, err := c.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: int64(storeTTL.Seconds())})
	if err != nil {
		t.Fatal(err)
	}
	s := etcdSet{Name: name, Lease: lease.ID, Compacted: compact - 1}
	s.First = c.change(t, "/"+name+"/services/"+name+"-grpc/1", `{"Addr":"10.3.0.1:83"}`, lease.ID) + 1
	for _, value := range etcdChanges() {
		s.Last = c.change(t, s.key(), value, 0)
	}
	sendChanges(t, p, []recordedChange{{"/v1/bridge/" + name + "-grpc", `{"Format":"grpc","Path":"/` + name + `/services","Token":"fixture-management"}`}})
	expectPorts(t, p, name+"-grpc.service.consul.", 83)

	before := etcdVersions(t, p)
	if _, err := c.Compact(t.Context(), &pb.CompactionRequest{Revision: compact}); err != nil {
		t.Fatal(err)
	}
	eventually(t, settleLimit, "the leader removes compacted versions", func(context.Context) error {
		if now := etcdVersions(t, p); now >= before {
			return fmt.Errorf("there are %d", now)
		}
		return nil
	})
	return s
}

func etcdVersions(t *testing.T, p *proctest.Agent) int {
	t.Helper()
	var status struct{ Versions int }
	if _, err := p.Client.Raw().Query("/v1/etcd/status", &status, nil); err != nil {
		t.Fatal(err)
	}
	return status.Versions
}

func (s etcdSet) key() string { return "/" + s.Name + "/key" }

// paths returns the HTTP paths that read the set's content. Their responses stay the same after a
// snapshot restore.
func (s etcdSet) paths() []string {
	return []string{"/v1/etcd/key?key=" + s.key(), "/v1/etcd/key?key=/" + s.Name + "/services/" + s.Name + "-grpc/1", "/v1/health/service/" + s.Name + "-grpc"}
}

// use checks that the set still works, and revokes its lease. A restore compacts the history.
func (s etcdSet) use(t *testing.T, p *proctest.Agent, ports storePorts, restored bool) {
	t.Helper()
	c, compacted := dialEtcd(t, ports), s.Compacted
	if restored {
		compacted = s.Last
	} else {
		s.checkHistory(t, c)
	}
	if got, err := c.Range(t.Context(), &pb.RangeRequest{Key: []byte(s.key()), Revision: compacted}); status.Code(err) != codes.OutOfRange {
		t.Errorf("%s at the compacted revision %d: %v, %v", s.key(), compacted, got, err)
	}
	if revision := c.change(t, s.key(), "new", 0); revision <= s.Last {
		t.Errorf("a write has revision %d, want more than %d", revision, s.Last)
	}
	expectPorts(t, p, s.Name+"-grpc.service.consul.", 83)
	if _, err := c.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: s.Lease}); err != nil {
		t.Fatal(err)
	}
	expectPorts(t, p, s.Name+"-grpc.service.consul.")
}

func (s etcdSet) checkHistory(t *testing.T, c etcdClient) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), settleLimit)
	defer cancel()
	stream, err := c.Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	create := &pb.WatchCreateRequest{Key: []byte(s.key()), StartRevision: s.First}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
		t.Fatal(err)
	}
	var got, want []etcdEvent
	for i, value := range etcdChanges() {
		want = append(want, etcdEvent{s.First + int64(i), s.key(), value})
	}
	for len(got) < len(want) {
		r, err := stream.Recv()
		if err != nil || r.Canceled {
			t.Fatalf("watching %s after %v: %v, %v", s.key(), got, r, err)
		}
		for _, e := range r.Events {
			got = append(got, etcdEvent{e.Kv.ModRevision, string(e.Kv.Key), string(e.Kv.Value)})
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the history is %v, want %v", got, want)
	}
}

// znodeSet identifies a znode of each kind, an open session, a bridge that publishes one of the znodes,
// and the traffic policy of the bridged service.
type znodeSet struct {
	Name    string         `json:"name"` // of the bridged service and the top znode
	Session zktest.Session `json:"session"`
}

// znodeOwner is the digest credential for the private znodes.
const znodeOwner = "owner:secret"

func createZnodeSet(t *testing.T, p *proctest.Agent, ports storePorts, name string) znodeSet {
	t.Helper()
	awaitZooKeeper(t, ports.zooKeeperAddress())
	conn, err := zktest.Dial(ports.zooKeeperAddress(), zktest.Session{Timeout: time.Hour}, settleLimit)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	top, digest := "/"+name, sha1.Sum([]byte(znodeOwner))
	const allPermissions = 31
	private := []zktest.Grant{{Permissions: allPermissions, Scheme: "digest", ID: "owner:" + base64.StdEncoding.EncodeToString(digest[:])}}
	var requests []zktest.Request
	for _, path := range []string{"", "/queue", "/members", "/private", "/services", "/services/" + name + "-curator"} {
		requests = append(requests, zktest.NewNode(top+path, zktest.Persistent, nil))
	}
	if _, err := conn.Do(append(requests,
		zktest.Request{Op: zktest.SetData, Path: top + "/private", Data: []byte("\x00\xff")},
		zktest.Request{Op: zktest.SetACL, Path: top + "/private", ACL: private},
		zktest.NewNode(top+"/queue/item-", zktest.Sequential, []byte("first")),
		zktest.NewNode(top+"/queue/item-", zktest.Sequential, []byte("second")),
		zktest.Request{Op: zktest.Delete, Path: top + "/queue/item-0000000001"},
		zktest.Request{Op: zktest.CreateContainer, Path: top + "/container", Mode: zktest.Container, ACL: zktest.Open()},
		zktest.NewNode(top+"/container/child", zktest.Persistent, nil),
		zktest.Request{Op: zktest.CreateTTL, Path: top + "/ttl", Mode: zktest.WithTTL, TTL: storeTTL.Milliseconds(), ACL: zktest.Open()},
		zktest.NewNode(top+"/members/ephemeral", zktest.Ephemeral, nil),
		zktest.NewNode(top+"/services/"+name+"-curator/1", zktest.Persistent, []byte(`{"address":"10.3.0.2","port":84}`)),
	)...); err != nil {
		t.Fatal(err)
	}
	sendChanges(t, p, []recordedChange{
		{"/v1/bridge/" + name + "-curator", `{"Format":"curator","Path":"` + top + `/services","Token":"fixture-management"}`},
		{"/v1/traffic/" + name + "-curator", `{"Weights":[{"Tag":"canary","Weight":0},{"Weight":95}],"MinHealthyPercent":50}`},
	})
	expectPorts(t, p, name+"-curator.service.consul.", 84)
	return znodeSet{Name: name, Session: conn.Session}
}

// paths returns the HTTP paths that read the set's content. Their responses stay the same after a
// snapshot restore.
func (s znodeSet) paths() []string {
	paths := []string{"/v1/health/service/" + s.Name + "-curator", "/v1/zookeeper/children?path=/" + s.Name + "/queue"}
	for _, node := range []string{"", "/private", "/queue", "/queue/item-0000000000", "/container", "/ttl"} {
		paths = append(paths, "/v1/zookeeper/node?path=/"+s.Name+node)
	}
	return paths
}

// use checks that the set still works, and deletes its bridged instance. A restore ends the session.
func (s znodeSet) use(t *testing.T, p *proctest.Agent, ports storePorts, restored bool) {
	t.Helper()
	const noAuth = -102
	awaitZooKeeper(t, ports.zooKeeperAddress())
	top, conn := "/"+s.Name, dialZooKeeper(t, ports.zooKeeperAddress())
	private := zktest.Request{Op: zktest.GetData, Path: top + "/private"}
	if got, err := conn.Pipeline(s.login(t, p), private); err != nil || got[1].Code != noAuth {
		t.Errorf("%s without credentials: %+v, %v", private.Path, got, err)
	}
	if got, err := conn.Do(zktest.Request{Op: zktest.Auth, Scheme: "digest", Data: []byte(znodeOwner)}, private); err != nil || string(got.Data) != "\x00\xff" {
		t.Errorf("%s with credentials: %+v, %v", private.Path, got, err)
	}
	if got, err := conn.Do(zktest.NewNode(top+"/queue/item-", zktest.Sequential, nil)); err != nil || got.Path != top+"/queue/item-0000000002" || got.Zxid <= s.Session.Zxid {
		t.Errorf("the third sequential znode is %+v, %v; want a zxid above %d", got, err, s.Session.Zxid)
	}
	s.closeSession(t, ports, restored)
	if got, err := conn.Pipeline(zktest.Request{Op: zktest.Sync, Path: top}, zktest.Request{Op: zktest.Exists, Path: top + "/members/ephemeral"}); err != nil || got[1].Code != zktest.NoNode {
		t.Errorf("an ephemeral znode outlived its session: %+v, %v", got, err)
	}

	service := s.Name + "-curator.service.consul."
	expectPorts(t, p, service, 84)
	if got, err := lookupDNS(t.Context(), p, service, dns.TypeSRV); err != nil || len(got.Answer) != 1 || got.Answer[0].(*dns.SRV).Weight != 95 {
		t.Errorf("%s = %v, %v; want the weight 95 of its traffic policy", service, got, err)
	}
	if _, err := conn.Do(zktest.Request{Op: zktest.Delete, Path: top + "/services/" + s.Name + "-curator/1"}); err != nil {
		t.Fatal(err)
	}
	expectPorts(t, p, service)
}

// login returns a ZooKeeper request that authenticates with a new token for the set's znodes. A
// management token would not do, because it bypasses the znodes' ACLs.
func (s znodeSet) login(t *testing.T, p *proctest.Agent) zktest.Request {
	t.Helper()
	policy, _, err := p.Client.ACL().PolicyCreate(&api.ACLPolicy{Name: s.Name + "-znodes", Rules: `znode_prefix "/` + s.Name + `" { policy = "write" }`}, nil)
	if err != nil {
		t.Fatal(err)
	}
	token, _, err := p.Client.ACL().TokenCreate(&api.ACLToken{Policies: []*api.ACLLink{{ID: policy.ID}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return zktest.Request{Op: zktest.Auth, Scheme: "digest", Data: []byte("muster:" + token.SecretID)}
}

func (s znodeSet) closeSession(t *testing.T, ports storePorts, restored bool) {
	t.Helper()
	conn, err := zktest.Dial(ports.zooKeeperAddress(), s.Session, settleLimit)
	if err == nil {
		defer conn.Close()
	}
	if restored {
		if !errors.Is(err, zktest.ErrExpired) {
			t.Errorf("resuming a session after a restore: %v, want %v", err, zktest.ErrExpired)
		}
		return
	}
	if err != nil {
		t.Fatalf("resuming the session of %s: %v", s.Name, err)
	}
	if _, err := conn.Do(zktest.Request{Op: zktest.Exists, Path: "/" + s.Name + "/members/ephemeral"}, zktest.Request{Op: zktest.CloseSession}); err != nil {
		t.Fatal(err)
	}
}

// longestLockDelay is the limit on a session's lock delay.
const longestLockDelay = time.Minute

// lockDelay is a key that cannot be locked for a while, because the session that held it was
// destroyed.
type lockDelay struct {
	Key   string    `json:"key"`
	Until time.Time `json:"until"` // the delay ends shortly after
	Fence uint64    `json:"fence"`
}

func createLockDelay(t *testing.T, p *proctest.Agent, name string, length time.Duration) lockDelay {
	t.Helper()
	session, _, err := p.Client.Session().CreateNoChecks(&api.SessionEntry{Node: name, LockDelay: length}, nil)
	if err != nil {
		t.Fatal(err)
	}
	d := lockDelay{Key: name + "/delayed-" + length.String()}
	sendChanges(t, p, []recordedChange{{"/v1/kv/" + d.Key + "?acquire=" + session, "held"}})
	d.Fence, d.Until = d.fence(t, p), time.Now().Add(length-time.Millisecond)
	if _, err := p.Client.Session().Destroy(session, nil); err != nil {
		t.Fatal(err)
	}
	return d
}

func (d lockDelay) fence(t *testing.T, p *proctest.Agent) uint64 {
	t.Helper()
	response, err := http.Get("http://" + p.Address() + "/v1/kv/" + d.Key)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	fence, err := strconv.ParseUint(response.Header.Get("X-Muster-Fence"), 10, 64)
	if err != nil {
		t.Fatalf("the fencing token of %s: %v", d.Key, err)
	}
	return fence
}

// use checks that the key cannot be locked during the delay, and gets a higher fencing token after it.
// It reports whether it locked the key.
func (d lockDelay) use(t *testing.T, p *proctest.Agent) (locked bool) {
	t.Helper()
	session, _, err := p.Client.Session().CreateNoChecks(&api.SessionEntry{Node: path.Dir(d.Key), LockDelay: time.Millisecond}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Client.Session().Destroy(session, nil)
	over := time.Since(d.Until) > settleLimit
	locked, _, err = p.Client.KV().Acquire(&api.KVPair{Key: d.Key, Session: session}, nil)
	switch left := time.Until(d.Until); {
	case err != nil:
		t.Fatal(err)
	case locked && left > 0:
		t.Errorf("%s was locked %s before the end of its lock delay", d.Key, left)
	case !locked && over:
		t.Errorf("%s cannot be locked %s after the end of its lock delay", d.Key, -left)
	case locked && d.fence(t, p) <= d.Fence:
		t.Errorf("%s has the fencing token %d, want more than %d", d.Key, d.fence(t, p), d.Fence)
	}
	return locked
}

// awaitEnd calls use repeatedly until the delay has ended and the key can be locked.
func (d lockDelay) awaitEnd(t *testing.T, p *proctest.Agent) {
	t.Helper()
	eventually(t, settleLimit, "the lock delay of "+d.Key+" ends", func(context.Context) error {
		if !d.use(t, p) {
			return errors.New("the key cannot be locked")
		}
		return nil
	})
}

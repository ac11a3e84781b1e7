package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/miekg/dns"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// protocolAgent is an agent with a memory limit that serves HTTP, etcd and ZooKeeper clients.
type protocolAgent struct {
	*proctest.Agent
	t               *testing.T
	etcd, zookeeper string
}

// startProtocolAgents starts a cluster, and returns its agents. The first one has the given role.
func startProtocolAgents(t *testing.T, c *proctest.Cluster, first role) (agents []*protocolAgent) {
	etcd, zookeeper := openPort(t, c, "etcd"), openPort(t, c, "zookeeper")
	for i, a := range c.Agents() {
		agents = append(agents, &protocolAgent{a, t, etcd[i], zookeeper[i]})
		startCapped(t, a)
	}
	c.AwaitHealthy(t)
	i := slices.Index(c.Agents(), first.agentOf(t, c))
	agents[0], agents[i] = agents[i], agents[0]
	return agents
}

// call sends an HTTP request and copies the response to out. Any status but 200 is an error.
func (s *protocolAgent) call(method, path string, body io.Reader, out io.Writer) error {
	request, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+s.Address()+path, body)
	if err != nil {
		return err
	}
	request.Close = true
	request.Header.Set("Accept-Encoding", "identity")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(response.Body)
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	}
	_, err = io.Copy(out, response.Body)
	return err
}

func (s *protocolAgent) put(key string, value []byte) error {
	return s.call("PUT", "/v1/kv/"+key, bytes.NewReader(value), io.Discard)
}

func (s *protocolAgent) dialEtcd() *grpc.ClientConn {
	conn, err := grpc.NewClient(s.etcd, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(memoryCap)))
	s.must(err)
	s.t.Cleanup(func() { conn.Close() })
	return conn
}

func (s *protocolAgent) dialZooKeeper() *zk.Conn {
	conn, _, err := zk.Connect([]string{s.zookeeper}, 20*time.Second, zk.WithLogger(log.New(io.Discard, "", 0)))
	s.must(err)
	s.t.Cleanup(conn.Close)
	return conn
}

func (s *protocolAgent) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

func errorOf[T any](_ T, err error) error { return err }

// testAllProtocols sends load through all protocols at once to three servers and a client agent
// with a memory limit, and then fills the servers with data.
func testAllProtocols(t *testing.T) {
	agents, ctx := startProtocolAgents(t, newCluster(t, 3, 1, ""), leaderRole), t.Context()
	first := agents[0]
	kv, tree := pb.NewKVClient(first.dialEtcd()), first.dialZooKeeper()
	first.seed(kv, tree)
	verify := keepAlive(t, agents)

	var load sync.WaitGroup
	for _, s := range agents {
		s.overload(&load)
	}
	load.Wait()

	// The values are incompressible, which is the worst case for a restore.
	var writers sync.WaitGroup
	for w := range 12 {
		writers.Go(func() {
			for i := 0; ; i++ {
				if err := agents[w%len(agents)].put(fmt.Sprintf("fill/%d/%d", w, i), randomBytes(500_000)); err != nil {
					if !strings.Contains(err.Error(), "503") || !strings.Contains(err.Error(), "memory limit of 536870912 bytes") {
						t.Error(err)
					}
					return
				}
			}
		})
	}
	writers.Wait()
	grow := func() [3]error {
		name := rand.Text()
		return [...]error{
			first.put(name, nil), errorOf(kv.Put(ctx, &pb.PutRequest{Key: []byte(name)})),
			errorOf(tree.Create("/"+name, nil, 0, zk.WorldACL(zk.PermAll))),
		}
	}
	for i, err := range grow() {
		if want := []string{"memory limit", "memory limit", "error: -1"}[i]; !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("write %d to full servers: got %v, want %q", i, err, want)
		}
	}
	first.must(tree.Delete("/queue/"+queueItem(0), -1))
	first.must(errorOf(kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("/pods/0")})))
	for _, s := range agents {
		s.overload(&load)
	}
	load.Wait()
	verify()
	for _, s := range agents {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.Pid()))
		t.Log(regexp.MustCompile(`VmData:.*`).FindString(string(status)))
	}

	snapshot, err := os.Create(t.TempDir() + "/full.snap")
	first.must(err)
	first.must(first.call("GET", "/v1/snapshot", nil, snapshot))
	first.must(snapshot.Close())
	restore := func(s *protocolAgent) error {
		file, err := os.Open(snapshot.Name())
		s.must(err)
		return s.call("PUT", "/v1/snapshot", file, io.Discard)
	}
	if err := restore(first); !strings.Contains(fmt.Sprint(err), "not enough memory") {
		t.Errorf("restoring over the full state: %v", err)
	}
	empty := startProtocolAgents(t, newCluster(t, 1, 0, ""), leaderRole)[0]
	empty.must(restore(empty))
	last := agents[2]
	last.Kill(t)
	startCapped(t, last.Agent)
	for _, s := range append(agents, empty) {
		eventually(t, settleLimit, "the data is there", func(context.Context) error { return s.call("GET", "/v1/kv/fill/0/0", nil, io.Discard) })
	}

	first.must(first.call("DELETE", "/v1/kv/fill/?recurse", nil, io.Discard))
	eventually(t, settleLimit, "writes resume", func(context.Context) error {
		errs := grow()
		return errors.Join(errs[:]...)
	})
}

func queueItem(i int) string { return fmt.Sprintf("item-%0120d", i) }

// seed stores 20 MB of etcd keys, 10 MB of Consul keys and a znode with 2.5 MB of child names.
func (s *protocolAgent) seed(kv pb.KVClient, tree *zk.Conn) {
	open := zk.WorldACL(zk.PermAll)
	s.must(errorOf(tree.Create("/queue", nil, 0, open)))
	for batch := range 20 {
		s.must(s.put(fmt.Sprint("large/", batch), randomBytes(500_000)))
		var creates []any
		for i := range 1000 {
			creates = append(creates, &zk.CreateRequest{Path: "/queue/" + queueItem(batch*1000+i), Acl: open})
		}
		s.must(errorOf(tree.Multi(creates...)))
		txn := new(pb.TxnRequest)
		for i := range 125 {
			put := &pb.PutRequest{Key: fmt.Append(nil, "/pods/", batch*125+i), Value: randomBytes(8000)}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		s.must(errorOf(kv.Txn(s.t.Context(), txn)))
	}
}

// overload starts the heaviest ordinary loads. The server may refuse any of them, but not all reads of a kind.
func (s *protocolAgent) overload(load *sync.WaitGroup) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var all sync.WaitGroup
	run := func(name string, n int, request func(i int) error) {
		errs := make([]error, n)
		all.Go(func() {
			var each sync.WaitGroup
			for i := range n {
				each.Go(func() { errs[i] = request(i) })
			}
			if each.Wait(); !slices.Contains(errs, nil) {
				s.t.Errorf("all %s failed: %v", name, errs[0])
			}
		})
	}
	conn, watchers := s.dialEtcd(), s.dialEtcd()
	kv, value := pb.NewKVClient(conn), make([]byte, 1<<20)
	run("ranges", 12, func(i int) error { // half of them differ
		return errorOf(kv.Range(ctx, &pb.RangeRequest{Key: []byte("/pods/"), RangeEnd: []byte("/pods0"), Limit: int64(i % 2 * (5000 + i))}))
	})
	run("large writes", 50, func(int) error { // the comparison fails, so that the data does not grow
		put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("blob"), Value: value}}}
		_, err := kv.Txn(ctx, &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("/pods/1")}}, Success: []*pb.RequestOp{put}})
		if err != nil && strings.Contains(err.Error(), "memory limit") {
			return nil
		}
		return err
	})
	run("watches", 100, func(int) error { // they never read their events
		stream, err := pb.NewWatchClient(watchers).Watch(ctx)
		if err != nil {
			return err
		}
		create := &pb.WatchCreateRequest{Key: []byte("/pods/"), RangeEnd: []byte("/pods0"), StartRevision: 1}
		return errors.Join(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}), errorOf(stream.Recv()))
	})
	var consumers []*zk.Conn
	for range 20 {
		consumers = append(consumers, s.dialZooKeeper())
	}
	run("child lists", len(consumers), func(i int) error {
		defer consumers[i].Close()
		err := zk.ErrConnectionClosed // the protocol's refusal, until the stalled watchers are disconnected
		for try := 0; try < 8 && errors.Is(err, zk.ErrConnectionClosed); try++ {
			_, _, err = consumers[i].Children("/queue")
		}
		return err
	})
	run("key lists", 8, func(i int) error { return s.call("GET", fmt.Sprint("/v1/kv/large/?recurse&n=", i), nil, io.Discard) })
	load.Go(func() {
		all.Wait()
		cancel()
	})
}

// keepAlive renews an etcd lease, a Consul session and a ZooKeeper session at each agent, and
// measures the latency of DNS queries. The returned function stops the renewals, and fails the test
// if a lease or session has expired.
func keepAlive(t *testing.T, agents []*protocolAgent) (verify func()) {
	ctx, stop := context.WithCancel(t.Context())
	var tasks sync.WaitGroup
	t.Cleanup(tasks.Wait)
	latencies := make([][]time.Duration, len(agents))
	for i, s := range agents {
		leases, tree := pb.NewLeaseClient(s.dialEtcd()), s.dialZooKeeper()
		lease, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 10})
		s.must(err)
		renewals, err := leases.LeaseKeepAlive(t.Context())
		s.must(err)
		ephemeral, err := tree.Create(fmt.Sprint("/alive", i), nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
		s.must(err)
		var created strings.Builder
		s.must(s.call("PUT", "/v1/session/create", strings.NewReader(`{"TTL": "10s", "NodeChecks": []}`), &created))
		session := strings.Split(created.String(), `"`)[3]
		every := func(interval time.Duration, step func() error) {
			tasks.Go(func() {
				for done := false; !done; {
					select {
					case <-ctx.Done():
						done = true
					case <-time.After(interval):
					}
					if err := step(); err != nil {
						t.Errorf("%s: %v", s.Name, err)
						return
					}
				}
			})
		}
		every(time.Second, func() error {
			err := errors.Join(renewals.Send(&pb.LeaseKeepAliveRequest{ID: lease.ID}), s.call("PUT", "/v1/session/renew/"+session, nil, io.Discard))
			renewed, leaseErr := renewals.Recv()
			exists, _, treeErr := tree.Exists(ephemeral)
			if renewed.GetTTL() == 0 || !exists {
				return fmt.Errorf("the lease has the TTL %d (%v); the ephemeral znode exists: %t (%v)", renewed.GetTTL(), leaseErr, exists, treeErr)
			}
			return err
		})
		every(20*time.Millisecond, func() error {
			_, took, err := (&dns.Client{Timeout: settleLimit}).Exchange(new(dns.Msg).SetQuestion("s1.node.consul.", dns.TypeA), s.DNSAddress())
			latencies[i] = append(latencies[i], took)
			return err
		})
	}
	return func() {
		stop()
		tasks.Wait()
		all := slices.Sorted(slices.Values(slices.Concat(latencies...)))
		t.Logf("DNS latency of %d queries: median %v, 99th percentile %v", len(all), all[len(all)/2], all[len(all)*99/100])
	}
}

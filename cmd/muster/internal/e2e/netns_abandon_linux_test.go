package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/e2e/zktest"
)

var partitions = flag.Int("partitions", 20, "how many partitions TestNetnsAbandonedWrites injects")

const (
	// clientTimeout is how long a client of an isolated server waits before it disconnects.
	clientTimeout = time.Second
	// lateWrite is the time into a partition after which a server pings the leader before it sends a write.
	lateWrite = 1100 * time.Millisecond
	// abandonGrace is how long a write may still take effect after its client has given up. An
	// attempt to write is valid for one second, and another second allows for a busy machine.
	abandonGrace = 2 * time.Second
	// heldTime is how long a server could hold a write: the default rpc_hold_timeout, and one more attempt.
	heldTime = 9 * time.Second
	// clientsPerPath is the number of clients of each write path in a partition. It is enough for etcd batches.
	clientsPerPath = 8

	firstValue, abandonedValue, newerValue = "first", "abandoned", "newer"
)

// keyClient has its own connection to one server, and uses one key. It never retries.
type keyClient struct {
	write func(ctx context.Context, value string) error
	read  func(ctx context.Context) (string, error)
	close func()
}

// writePath is one way in which a protocol changes a key.
type writePath struct {
	name, protocol string
	dial           func(ctx context.Context, address, key string) (keyClient, error)
}

var writePaths = []writePath{
	{"http-put", "http", dialHTTPKey(http.MethodPut)},
	{"http-delete", "http", dialHTTPKey(http.MethodDelete)}, // with a body that the server ignores
	{"etcd-put", "etcd", dialEtcdKey},
	{"etcd-campaign", "etcd", dialElection},
	{"zookeeper-set", "zookeeper", dialZnode},
}

// abandonTrial is a cluster whose servers the test reaches with all protocols, even while they are isolated.
type abandonTrial struct {
	*netnsCluster
	addresses map[string][]string // by protocol and server
	timeouts  []atomic.Int64      // by write path
}

// partitionKinds are the kinds of partition that the test uses in rotation. leader says whether the
// isolated server is the leader, and early whether clients write right after the partition begins.
// A server sends an early write to the leader, whereas a late write waits for a ping or an
// election. One kind has no early writes, because late etcd writes would only queue behind them.
var partitionKinds = []struct{ leader, early bool }{{false, false}, {true, true}, {false, true}}

func TestNetnsAbandonedWrites(t *testing.T) {
	t.Parallel()
	x := startAbandonTrial(t)
	var healed time.Time
	var isolated *proctest.Agent
	for round := range *partitions {
		kind, leader := partitionKinds[round%len(partitionKinds)], x.Leader(t)
		// Do not isolate the same follower twice in a row. The previously isolated server must stay
		// connected, so that any write that it still holds can reach the leader.
		if isolated = x.Followers(leader, isolated)[0]; kind.leader {
			isolated = leader
		}
		x.partition(round, slices.Index(x.Servers, isolated), kind.early)
		healed = time.Now()
		x.AwaitHealthy(t)
	}
	<-time.After(time.Until(healed.Add(heldTime - abandonGrace))) // no event shows that a write will never arrive
	for p, path := range writePaths {
		overwritten := x.countOverwritten(path)
		t.Logf("%s: %d of %d clients timed out, and %d newer values were overwritten", path.name, x.timeouts[p].Load(), *partitions*clientsPerPath, overwritten)
		if overwritten > 0 || x.timeouts[p].Load() == 0 {
			t.Errorf("%s: want timeouts, and no overwritten value", path.name)
		}
	}
	checkLogs(t, x.Cluster)
}

func startAbandonTrial(t *testing.T) *abandonTrial {
	network, _ := newTUNNetwork(t)
	x := &abandonTrial{newNetnsCluster(t, network, "", 1, 3, 0), map[string][]string{}, make([]atomic.Int64, len(writePaths))}
	x.HCL, x.RaftMultiplier = "", 0 // the default hold timeout outlasts a partition
	for _, a := range x.Servers {
		x.addresses["http"] = append(x.addresses["http"], a.Address())
	}
	for _, protocol := range []string{"etcd", "zookeeper"} {
		x.addresses[protocol] = openPort(t, x.Cluster, protocol)
		for i, address := range x.addresses[protocol] {
			relay(t, address, func() (net.Conn, error) { return x.links[x.Servers[i]].dial(address) })
		}
	}
	x.Start(t)
	return x
}

func abandonedKey(path writePath, round, client int) string {
	return fmt.Sprintf("%s-%d-%d", path.name, round, client)
}

// partition isolates a server until its clients have abandoned their writes, and another server has acknowledged newer ones.
func (x *abandonTrial) partition(round, isolated int, early bool) {
	other := (isolated + 1) % len(x.Servers)
	cut := make(chan struct{})
	var connected, finished sync.WaitGroup
	for p, path := range writePaths {
		for n := range clientsPerPath {
			connected.Add(1)
			finished.Go(func() {
				key := abandonedKey(path, round, n)
				client, ok := x.acknowledged(path, isolated, key, firstValue)
				if connected.Done(); !ok {
					return
				}
				if <-cut; !early || n%2 == 1 {
					<-time.After(lateWrite)
				}
				if x.abandon(client, key) {
					x.timeouts[p].Add(1)
				}
				<-time.After(abandonGrace)
				if client, ok = x.acknowledged(path, other, key, newerValue); ok {
					client.close()
				}
			})
		}
	}
	connected.Wait()
	x.cutOff(x.Servers[isolated])
	close(cut)
	finished.Wait()
	if x.network.heal(); x.t.Failed() {
		x.t.FailNow()
	}
}

// abandon sends a write to an isolated server, and disconnects after a timeout. It reports whether
// the write was still pending at that time.
func (x *abandonTrial) abandon(client keyClient, key string) bool {
	defer client.close()
	began := time.Now()
	ctx, cancel := context.WithTimeout(x.t.Context(), clientTimeout)
	defer cancel()
	if client.write(ctx, abandonedValue) == nil {
		x.t.Errorf("an isolated server acknowledged a write to %s", key)
	}
	return time.Since(began) >= clientTimeout*9/10 // a gRPC server knows the deadline, and can report it first
}

// acknowledged writes a value at a server until that succeeds, and returns the open client.
func (x *abandonTrial) acknowledged(path writePath, server int, key, value string) (client keyClient, ok bool) {
	ctx, cancel := context.WithTimeout(x.t.Context(), recoverLimit)
	defer cancel()
	for tick := time.Tick(100 * time.Millisecond); ; <-tick {
		client, err := path.dial(ctx, x.addresses[path.protocol][server], key)
		if err == nil {
			if err = client.write(ctx, value); err == nil {
				return client, true
			}
			client.close()
		}
		if ctx.Err() != nil {
			x.t.Errorf("cannot write %q to %s within %v: %v", value, key, recoverLimit, err)
			return keyClient{}, false
		}
	}
}

// countOverwritten returns how many keys of a write path do not have the value that was
// acknowledged after the abandoned write.
func (x *abandonTrial) countOverwritten(path writePath) (overwritten int) {
	for round := range *partitions {
		for n := range clientsPerPath {
			key := abandonedKey(path, round, n)
			eventually(x.t, recoverLimit, key+" is read", func(ctx context.Context) error {
				client, err := path.dial(ctx, x.addresses[path.protocol][n%len(x.Servers)], key)
				if err != nil {
					return err
				}
				defer client.close()
				value, err := client.read(ctx)
				if err == nil && value != newerValue {
					x.t.Logf("%s has the value %q, want %q", key, value, newerValue)
					overwritten++
				}
				return err
			})
		}
	}
	return overwritten
}

// dialHTTPKey returns a function that creates HTTP clients. Each client sends the write that it
// abandons with the HTTP method abandoned.
func dialHTTPKey(abandoned string) func(context.Context, string, string) (keyClient, error) {
	return func(_ context.Context, address, key string) (keyClient, error) {
		transport := new(http.Transport)
		do := func(ctx context.Context, method, query, body string) (string, error) {
			request, err := http.NewRequestWithContext(ctx, method, "http://"+address+"/v1/kv/"+key+query, strings.NewReader(body))
			if err != nil {
				return "", err
			}
			response, err := transport.RoundTrip(request)
			if err != nil {
				return "", err
			}
			defer response.Body.Close()
			data, err := io.ReadAll(response.Body)
			if missing := method == http.MethodGet && response.StatusCode == http.StatusNotFound; response.StatusCode != http.StatusOK && !missing {
				err = errors.Join(err, fmt.Errorf("%s: %s", response.Status, data))
			}
			return string(data), err
		}
		return keyClient{
			write: func(ctx context.Context, value string) error {
				method := http.MethodPut
				if value == abandonedValue {
					method = abandoned
				}
				_, err := do(ctx, method, "", value)
				return err
			},
			read:  func(ctx context.Context) (string, error) { return do(ctx, http.MethodGet, "?raw", "") },
			close: transport.CloseIdleConnections,
		}, nil
	}
}

// dialEtcdPrefix returns a client without a write function. It reads the key below a prefix.
func dialEtcdPrefix(address, prefix string) (keyClient, *grpc.ClientConn, error) {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDisableRetry())
	return keyClient{
		read: func(ctx context.Context) (string, error) {
			r, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte(prefix + "/"), RangeEnd: []byte(prefix + "0")})
			if err != nil || len(r.Kvs) == 0 {
				return "", err
			}
			return string(r.Kvs[0].Value), nil
		},
		close: func() { _ = conn.Close() },
	}, conn, err
}

func dialEtcdKey(_ context.Context, address, key string) (keyClient, error) {
	client, conn, err := dialEtcdPrefix(address, key)
	client.write = func(ctx context.Context, value string) error {
		_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte(key + "/value"), Value: []byte(value)})
		return err
	}
	return client, err
}

// dialElection returns a client that is the only candidate in an etcd election. Its writes are
// campaigns, each of which replaces the candidate's value.
func dialElection(ctx context.Context, address, name string) (keyClient, error) {
	client, conn, err := dialEtcdPrefix(address, name)
	if err != nil {
		return client, err
	}
	lease := int64(crc32.ChecksumIEEE([]byte(name))) + 1
	_, err = pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: lease, TTL: 24 * 3600})
	if err != nil && status.Code(err) != codes.FailedPrecondition { // the lease exists
		client.close()
		return client, err
	}
	client.write = func(ctx context.Context, value string) error {
		// The generated CampaignRequest is part of etcd's server module, which is not a dependency.
		b := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), name)
		b = protowire.AppendVarint(protowire.AppendTag(b, 2, protowire.VarintType), uint64(lease))
		request := new(emptypb.Empty)
		request.ProtoReflect().SetUnknown(protowire.AppendString(protowire.AppendTag(b, 3, protowire.BytesType), value))
		return conn.Invoke(ctx, "/v3electionpb.Election/Campaign", request, new(emptypb.Empty))
	}
	return client, nil
}

func dialZnode(_ context.Context, address, key string) (keyClient, error) {
	conn, err := zktest.Dial(address, zktest.Session{Timeout: time.Minute}, recoverLimit)
	if err != nil {
		return keyClient{}, err
	}
	path := "/" + key
	return keyClient{
		write: func(ctx context.Context, value string) error {
			defer context.AfterFunc(ctx, conn.Close)()
			r, err := conn.Do(zktest.Request{Op: zktest.SetData, Path: path, Data: []byte(value), Version: zktest.AnyVersion})
			if r.Code == zktest.NoNode {
				_, err = conn.Do(zktest.NewNode(path, zktest.Persistent, []byte(value)))
			}
			return err
		},
		read: func(context.Context) (string, error) {
			r, err := conn.Do(zktest.Request{Op: zktest.Sync, Path: path}, zktest.Request{Op: zktest.GetData, Path: path})
			return string(r.Data), err
		},
		close: conn.Close,
	}, nil
}

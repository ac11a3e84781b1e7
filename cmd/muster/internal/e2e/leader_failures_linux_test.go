package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/hashicorp/consul/api"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

var failedLeaders = flag.Int("leaders", 0, "how many leaders TestWritesDuringLeaderFailures kills or pauses; 0 skips it")

var errWrittenTwice = errors.New("the key already existed")

// creator creates a key through one client library. It returns an error if the cluster executes the
// write twice. None of the clients retries a write itself.
type creator func(key string) error

func TestWritesDuringLeaderFailures(t *testing.T) {
	if *failedLeaders == 0 {
		t.Skip("it takes seconds per leader: give -leaders")
	}
	f := proctest.NewCluster(t, 3, 3, "")
	etcd := openPort(t, f, "etcd")
	zooKeeper := startWithZooKeeper(t, f).addresses
	var writes atomic.Int64
	for round := range *failedLeaders {
		f.AwaitHealthy(t)
		leader := f.Leader(t)
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			creators := map[string]creator{}
			for i, a := range f.Agents() {
				if a != leader {
					creators["HTTP at "+a.Name] = httpCreator(a)
				}
				if a != leader && a.Server {
					creators["etcd at "+a.Name], creators["ZooKeeper at "+a.Name] = etcdCreator(t, etcd[i]), zooKeeperCreator(t, zooKeeper[i])
				}
			}
			awaitWrites := keepCreating(t, creators, &writes)
			if round == 0 {
				// Let the writers run for a while before the first failure. A write names a log
				// index that can be a second old, and the servers' record of recent writes must
				// begin before that index.
				for range 12 {
					awaitWrites()
				}
			}
			if awaitWrites(); round%2 == 0 {
				leader.Kill(t)
			} else {
				leader.Signal(t, syscall.SIGSTOP)
			}
			f.Leader(t, leader)
			if awaitWrites(); leader.Running() {
				leader.Signal(t, syscall.SIGCONT)
				awaitWrites()
			}
		})
		if !leader.Running() {
			leader.Start(t)
		}
	}
	t.Logf("%d writes during %d leader failures", writes.Load(), *failedLeaders)
}

// keepCreating runs three writers for each creator until the test ends. The returned function waits
// until each has completed a few more writes.
func keepCreating(t *testing.T, creators map[string]creator, writes *atomic.Int64) (await func()) {
	var writers loopGroup
	t.Cleanup(writers.stop)
	var completed []*atomic.Int64
	for name, create := range creators {
		for range 3 {
			count := new(atomic.Int64)
			completed = append(completed, count)
			writers.every(10*time.Millisecond, func(context.Context) {
				if err := create(fmt.Sprint("key", writes.Add(1))); err != nil {
					t.Errorf("%s: %v", name, err)
				}
				count.Add(1)
			})
		}
	}
	return func() {
		for _, count := range completed {
			count.Store(0)
		}
		eventually(t, recoverLimit, "all writers proceed", func(context.Context) error {
			for i, count := range completed {
				if n := count.Load(); n < 10 {
					return fmt.Errorf("writer %d has completed %d writes", i, n)
				}
			}
			return nil
		})
	}
}

func httpCreator(a *proctest.Agent) creator {
	return func(key string) error {
		created, _, err := a.Client.KV().CAS(&api.KVPair{Key: key}, nil)
		if err == nil && !created {
			return errWrittenTwice
		}
		return err
	}
}

func etcdCreator(t *testing.T, address string) creator {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDisableRetry())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	kv := pb.NewKVClient(conn)
	return func(key string) error {
		if _, err := kv.Put(context.Background(), &pb.PutRequest{Key: []byte(key)}); err != nil {
			return err
		}
		r, err := kv.Range(context.Background(), &pb.RangeRequest{Key: []byte(key), Serializable: true})
		if err == nil && (len(r.Kvs) != 1 || r.Kvs[0].Version != 1) {
			return fmt.Errorf("the key is %v, want its first version", r.Kvs)
		}
		return err
	}
}

func zooKeeperCreator(t *testing.T, address string) creator {
	awaitZooKeeper(t, address)
	conn, _, err := zk.Connect([]string{address}, 30*time.Second, zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return func(key string) error {
		_, err := conn.Create("/"+key, nil, 0, zk.WorldACL(zk.PermAll))
		return err
	}
}

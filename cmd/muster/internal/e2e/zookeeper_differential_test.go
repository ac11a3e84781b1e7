package e2e

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/e2e/zktest"
)

var (
	zooKeeperRequests = flag.Int("zookeeper.requests", 40_000, "number of random requests in TestZooKeeperDifferential")
	zooKeeperSeed     = flag.Uint64("zookeeper.seed", 1, "first seed of TestZooKeeperDifferential")
)

const (
	// requestsPerSeed is the number of requests that are generated from one random seed. It is
	// small, so that a difference is quick to reproduce.
	requestsPerSeed = 1000
	// concurrentSeeds is the number of comparisons that run at once, so that their writes share log
	// entries.
	concurrentSeeds = 40
	// seedInterval is the minimum time between the starts of two comparisons. It keeps a fast
	// machine below Muster's limit on the connections that one address may drop.
	seedInterval = time.Second / 8
)

// A Muster cluster sends the same replies and events as Apache ZooKeeper.
func TestZooKeeperDifferential(t *testing.T) {
	requireZooKeeperFlag(t)
	t.Parallel()
	reference := startApacheZooKeeper(t, 1, "forceSync=no\nminSessionTimeout=4000", quickJVM).addresses[0]
	muster := startRoles(t, "zookeeper", "")
	awaitZooKeeper(t, muster...)

	t.Run("edge cases", func(t *testing.T) {
		for _, request := range zooKeeperEdgeCases() {
			if got, want := outcomeAlone(t, muster[1], request), outcomeAlone(t, reference, request); got != want {
				t.Errorf("%v\n got %s\nwant %s", request, got, want)
			}
		}
	})
	for name, address := range map[string]string{"ZooKeeper": reference, "Muster": muster[1]} {
		t.Run("sessions of "+name, func(t *testing.T) {
			t.Parallel()
			checkHandshakes(t, address)
			checkSessionExpiry(t, address)
		})
	}
	t.Run("random", func(t *testing.T) {
		t.Parallel()
		compareRandomRequests(t, reference, muster)
	})
}

func compareRandomRequests(t *testing.T, reference string, muster []string) {
	coverage := zktest.NewCoverage()
	pace := time.Tick(seedInterval)
	var workers sync.WaitGroup
	for first := range concurrentSeeds {
		workers.Go(func() {
			for i := first; i*requestsPerSeed < *zooKeeperRequests; i += concurrentSeeds {
				<-pace
				seed := *zooKeeperSeed + uint64(i)
				if steps, err := zktest.Compare(reference, muster, seed, requestsPerSeed, coverage); err != nil {
					var trace strings.Builder
					for _, step := range steps {
						fmt.Fprintf(&trace, "%+v\n", step)
					}
					t.Errorf("-zookeeper.seed=%d: %v\nafter these requests:\n%s", seed, err, &trace)
					return
				}
			}
		})
	}
	workers.Wait()
	t.Log(coverage)
	if missing := coverage.Missing(); len(missing) > 0 {
		t.Errorf("opcodes that never succeeded: %v", missing)
	}
}

// zooKeeperEdgeCases returns requests that random runs avoid, because they touch the built-in nodes or may
// close the connection.
func zooKeeperEdgeCases() []zktest.Request {
	requests := []zktest.Request{
		{Op: 999},
		{Op: zktest.Auth, Scheme: "unknown", Data: []byte("a")},
		{Op: zktest.Auth, Scheme: "world", Data: []byte("anyone")},
		{Op: zktest.Auth, Scheme: "ip", Data: []byte("192.0.2.1")},
		{Op: zktest.Auth, Scheme: "digest", Data: []byte("no colon")},
		{Op: zktest.SetData, Path: "/zookeeper/config", Version: zktest.AnyVersion},
		{Op: zktest.Delete, Path: "/", Version: zktest.AnyVersion},
		{Op: zktest.Delete, Path: "/zookeeper", Version: zktest.AnyVersion},
		{Op: zktest.Delete, Path: "/zookeeper/config", Version: zktest.AnyVersion},
		{Op: zktest.Delete, Path: "/zookeeper/quota", Version: zktest.AnyVersion},
	}
	for _, path := range []string{"/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"} {
		for _, op := range []zktest.Op{zktest.GetData, zktest.GetChildren2, zktest.GetACL, zktest.CountChildren, zktest.Create} {
			requests = append(requests, zktest.Request{Op: op, Path: path, ACL: zktest.Open()})
		}
	}
	return append(requests,
		zktest.NewNode("", zktest.Persistent, nil),
		zktest.NewNode("/", zktest.Sequential, nil),
		zktest.NewNode("/large", zktest.Persistent, make([]byte, 1<<20-100)),
		zktest.NewNode("/oversized", zktest.Persistent, make([]byte, 1<<20)),
		zktest.Request{Op: zktest.SetData, Path: "/", Data: []byte("root")},
		zktest.Request{Op: zktest.GetData, Path: "/"},
	)
}

// outcomeAlone sends a request in a new session and describes the result without zxids and times.
func outcomeAlone(t *testing.T, address string, request zktest.Request) string {
	t.Helper()
	replies, err := dialZooKeeper(t, address).Pipeline(request)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	} else if err != nil {
		return "connection closed"
	}
	r := replies[0]
	r.Zxid, r.Stat.Czxid, r.Stat.Mzxid, r.Stat.Pzxid, r.Stat.Ctime, r.Stat.Mtime = 0, 0, 0, 0, 0, 0
	return fmt.Sprintf("%+v, null data: %v", r, r.Data == nil)
}

func checkHandshakes(t *testing.T, address string) {
	live, closed := dialZooKeeper(t, address), dialZooKeeper(t, address)
	if _, err := closed.Do(zktest.Request{Op: zktest.CloseSession}); err != nil {
		t.Fatal(err)
	}
	for name, session := range map[string]zktest.Session{
		"closed session":  closed.Session,
		"unknown session": {ID: 1 << 50, Password: live.Password, Timeout: time.Minute},
		"wrong password":  {ID: live.ID, Password: closed.Password, Timeout: time.Minute},
	} {
		if _, err := zktest.Dial(address, session, settleLimit); !errors.Is(err, zktest.ErrExpired) {
			t.Errorf("%s: got %v, want %v", name, err, zktest.ErrExpired)
		}
	}
	for requested, want := range map[time.Duration]time.Duration{0: 4 * time.Second, 7 * time.Second: 7 * time.Second, time.Hour: time.Minute} {
		conn, err := zktest.Dial(address, zktest.Session{Timeout: requested}, settleLimit)
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		if conn.Timeout != want {
			t.Errorf("requested a timeout of %v: got %v, want %v", requested, conn.Timeout, want)
		}
	}
}

// checkSessionExpiry verifies that an ephemeral node outlives its owner's last request by the whole timeout.
func checkSessionExpiry(t *testing.T, address string) {
	observer := dialZooKeeper(t, address)
	owner, err := zktest.Dial(address, zktest.Session{Timeout: 5 * time.Second}, settleLimit)
	if err != nil {
		t.Fatal(err)
	}
	defer owner.Close()
	if _, err := owner.Do(zktest.NewNode("/expiring", zktest.Ephemeral, nil)); err != nil {
		t.Fatal(err)
	}
	// A server that coalesces renewals must still count a request that closely follows another.
	time.Sleep(owner.Timeout / 10)
	lastSent := time.Now()
	if _, err := owner.Do(zktest.Request{Op: zktest.Ping}); err != nil {
		t.Fatal(err)
	}
	eventually(t, settleLimit, "the session expires", func(context.Context) error {
		if reply, err := observer.Do(zktest.Request{Op: zktest.Exists, Path: "/expiring"}); reply.Code != zktest.NoNode {
			return cmp.Or(err, errors.New("its node exists"))
		}
		return nil
	})
	if silence := time.Since(lastSent); silence < owner.Timeout {
		t.Errorf("the node was removed %v after the last request, want at least %v", silence, owner.Timeout)
	}
	if _, err := zktest.Dial(address, owner.Session, settleLimit); !errors.Is(err, zktest.ErrExpired) {
		t.Errorf("resuming the session: got %v, want %v", err, zktest.ErrExpired)
	}
}

package e2e

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/e2e/zktest"
)

const (
	znodeBytes = 256
	// pipelineDepth is how many requests the pipelining client has in flight, at most.
	pipelineDepth = 256
	// Each reported result is the median of zooKeeperTurns pairs of measurements.
	zooKeeperTurns    = 5
	zooKeeperTurnTime = 350 * time.Millisecond
	// jvmWarmUp is the time under load that each JVM gets to compile its hot paths.
	jvmWarmUp = 14 * time.Second
)

// znodeLoad is a number of clients that each repeat one request on a node of their own.
type znodeLoad struct {
	op             zktest.Op
	clients, depth int
}

// BenchmarkBesideZooKeeper runs the same clients against Muster and Apache ZooKeeper in turns. Both sync
// writes to disk. The metrics that start with "x-" are Muster's result divided by ZooKeeper's.
//
// ZooKeeper's JVM is warmed up first. The clients are spread over the servers, except that a single
// client connects to the leader.
func BenchmarkBesideZooKeeper(b *testing.B) {
	requireZooKeeperFlag(b)
	var loads []znodeLoad
	for _, op := range []zktest.Op{zktest.SetData, zktest.GetData} {
		loads = append(loads, []znodeLoad{{op, 1, 1}, {op, 16, 1}, {op, 64, 1}, {op, 256, 1}, {op, 1, pipelineDepth}}...)
	}
	for _, servers := range []int{1, 3} {
		b.Run(fmt.Sprintf("servers=%d", servers), func(b *testing.B) {
			peer := startApacheZooKeeper(b, servers, "")
			peer.leaderFirst(b)
			peer.keepAwake(b)
			for _, load := range slices.Repeat(loads, servers) {
				clients, disconnect := load.connect(b, peer)
				clients.run(jvmWarmUp / time.Duration(len(loads)))
				disconnect()
			}
			muster := startWithZooKeeper(b, newFastCluster(b, servers, 0, "limits { zookeeper_max_conns_per_client = 1000 }"))
			muster.leaderFirst(b)
			muster.keepAwake(b)
			for _, load := range loads {
				b.Run(fmt.Sprintf("%v/clients=%d/depth=%d", load.op, load.clients, load.depth), func(b *testing.B) { load.compare(b, muster, peer) })
			}
		})
	}
	b.Run("memory", func(b *testing.B) {
		for b.Loop() {
			peer := residentWithZnodes(b, startApacheZooKeeper(b, 1, ""))
			muster := residentWithZnodes(b, startWithZooKeeper(b, newFastCluster(b, 1, 0, "")))
			b.ReportMetric(muster, "MiB")
			b.ReportMetric(peer, "peer-MiB")
			b.ReportMetric(muster/peer, "x-memory")
		}
		b.ReportMetric(0, "ns/op")
	})
}

// leaderFirst reorders the addresses, so that a single client uses the leader in both systems.
func (e ensemble) leaderFirst(b *testing.B) {
	for i, address := range e.addresses {
		conn := dialLine(b, address)
		fmt.Fprint(conn, "srvr")
		if status, _ := io.ReadAll(conn); len(e.addresses) == 1 || strings.Contains(string(status), "Mode: leader") {
			e.addresses[0], e.addresses[i] = address, e.addresses[0]
			return
		}
	}
	b.Fatal("no server reports that it is the leader")
}

// keepAwake pings each server until the benchmark ends. Without other traffic, a ZooKeeper 3.8.0 ensemble
// occasionally leaves a write unanswered.
func (e ensemble) keepAwake(b *testing.B) {
	var pingers sync.WaitGroup
	b.Cleanup(pingers.Wait) // after their connections have closed
	for _, address := range e.addresses {
		conn := dialZooKeeper(b, address)
		pingers.Go(func() {
			for range time.Tick(50 * time.Millisecond) {
				if _, err := conn.Do(zktest.Request{Op: zktest.Ping}); err != nil {
					return
				}
			}
		})
	}
}

func (l znodeLoad) compare(b *testing.B, muster, peer ensemble) {
	ours, disconnect := l.connect(b, muster)
	defer disconnect()
	theirs, disconnect := l.connect(b, peer)
	defer disconnect()
	samples := map[string][]float64{}
	for b.Loop() {
		for range zooKeeperTurns {
			rate, cpu := ours.takeFor(b, zooKeeperTurnTime)
			peerRate, peerCPU := theirs.takeFor(b, zooKeeperTurnTime)
			for unit, value := range map[string]float64{"ops/s": rate, "peer-ops/s": peerRate, "x-rate": rate / peerRate, "x-ops/cpu-s": peerCPU / cpu} {
				samples[unit] = append(samples[unit], value)
			}
		}
	}
	for unit, values := range samples {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
	}
	b.ReportMetric(0, "ns/op")
}

// connect spreads the clients over the servers.
func (l znodeLoad) connect(b *testing.B, e ensemble) (clients *contestant, disconnect func()) {
	var conns []*zktest.Conn
	var runs []func(time.Duration) int
	data := make([]byte, znodeBytes)
	for i := range l.clients {
		conn := dialZooKeeper(b, e.addresses[i%len(e.addresses)])
		node, err := conn.Do(zktest.NewNode("/bench-", zktest.Sequential, data))
		if err != nil {
			b.Fatal(err)
		}
		requests := make([]zktest.Request, l.depth)
		for i := range requests {
			requests[i] = zktest.Request{Op: l.op, Path: node.Path, Data: slices.Clone(data), Version: zktest.AnyVersion}
		}
		conns = append(conns, conn)
		runs = append(runs, func(d time.Duration) (done int) {
			for end := time.Now().Add(d); time.Now().Before(end); done += len(requests) {
				for _, r := range requests {
					changeValue(r.Data)
				}
				if _, err := conn.Do(requests...); err != nil {
					b.Error(err)
					break
				}
			}
			return done
		})
	}
	return &contestant{e.pids, together(runs...)}, func() {
		var closing sync.WaitGroup
		for _, conn := range conns {
			closing.Go(func() {
				_, _ = conn.Do(zktest.Request{Op: zktest.CloseSession}) // otherwise it expires
				conn.Close()
			})
		}
		closing.Wait()
	}
}

// residentWithZnodes creates 100,000 nodes on a new server and returns its resident memory in MiB.
func residentWithZnodes(b *testing.B, e ensemble) float64 {
	conn := dialZooKeeper(b, e.addresses[0])
	for i := range 1000 {
		parent := zktest.NewNode(fmt.Sprintf("/service-%d", i), zktest.Persistent, make([]byte, znodeBytes))
		children := slices.Repeat([]zktest.Request{zktest.NewNode(parent.Path+"/member-", zktest.Sequential, parent.Data)}, 99)
		if _, err := conn.Do(slices.Insert(children, 0, parent)...); err != nil {
			b.Fatal(err)
		}
	}
	return float64(usageOf(b, e.pids[0]).resident) / (1 << 20)
}

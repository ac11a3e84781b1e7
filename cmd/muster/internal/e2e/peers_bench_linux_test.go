package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// contestant is a system under comparison: its process IDs, and a function that runs a load for a
// given time and returns the number of operations.
type contestant struct {
	pids []int
	run  func(time.Duration) int
}

// take runs the load for turnTime. It returns the operations per second, and the CPU time per
// operation of all the system's processes, in microseconds.
func (c *contestant) take(b *testing.B) (rate, cpu float64) {
	b.Helper()
	return c.takeFor(b, turnTime)
}

// takeFor is take with a chosen duration.
func (c *contestant) takeFor(b *testing.B, d time.Duration) (rate, cpu float64) {
	b.Helper()
	spent := func() (sum time.Duration) {
		for _, pid := range c.pids {
			sum += spentBy(b, pid)
		}
		return sum
	}
	before, began := spent(), time.Now()
	n := float64(c.run(d))
	return n / time.Since(began).Seconds(), float64((spent() - before).Nanoseconds()) / 1e3 / n
}

// compare measures Muster and a peer system in alternation, and reports the medians. Each ratio is
// Muster's result divided by the peer's result in the same round.
func compare(b *testing.B, muster, peer *contestant) {
	b.Helper()
	figures := map[string][]float64{}
	muster.take(b) // warm up, because the first run costs more
	peer.take(b)
	for b.Loop() {
		for range turns {
			rate, cpu := muster.take(b)
			peerRate, peerCPU := peer.take(b)
			for unit, value := range map[string]float64{"µs-cpu/op": cpu, "µs-peer-cpu/op": peerCPU, "x-cpu": cpu / peerCPU, "x-rate": rate / peerRate} {
				figures[unit] = append(figures[unit], value)
			}
		}
	}
	for unit, all := range figures {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2], unit)
	}
}

// musterServers starts n Muster servers, and returns a contestant whose clients each write their
// own key.
func musterServers(b *testing.B, n int, hcl string) *contestant {
	b.Helper()
	out := &contestant{}
	value := strings.Repeat("v", 256)
	var runs []func(time.Duration) int
	for s, v := range startFastCluster(b, n, 0, hcl).Servers {
		var texts [][]byte
		for i := s; i < manyAuthorizers; i += n {
			texts = append(texts, fmt.Appendf(nil, "PUT /v1/kv/bench/%d HTTP/1.1\r\nHost: muster\r\nContent-Length: %d\r\n\r\n%s", i, len(value), value))
		}
		out.pids = append(out.pids, v.Pid())
		runs = append(runs, asking(b, len(texts), "tcp", v.Address(), texts...))
	}
	out.run = together(runs...)
	return out
}

// asTheyAre is a gRPC codec that sends already encoded messages, and discards responses.
type asTheyAre struct{}

func (asTheyAre) Marshal(message any) ([]byte, error) { return message.([]byte), nil }
func (asTheyAre) Unmarshal([]byte, any) error         { return nil }
func (asTheyAre) Name() string                        { return "proto" }

// etcdServers starts n etcd servers, and returns a contestant whose clients each write their own
// key over gRPC. Like the goroutines of a program with etcd's client, they share one connection to
// each server.
func etcdServers(b *testing.B, n int) *contestant {
	b.Helper()
	path, err := exec.LookPath("etcd")
	if err != nil {
		b.Skip("etcd is not there to compare with")
	}
	out := &contestant{}
	ports := agenttest.Ports(b, 2*n)
	var members []string
	for i := range n {
		members = append(members, fmt.Sprintf("n%d=http://127.0.0.1:%d", i, ports[n+i]))
	}
	var clients []*grpc.ClientConn
	for i := range n {
		client, peer := fmt.Sprintf("http://127.0.0.1:%d", ports[i]), fmt.Sprintf("http://127.0.0.1:%d", ports[n+i])
		command := exec.Command(path, fmt.Sprintf("--name=n%d", i), "--data-dir="+b.TempDir(), "--log-level=error", "--initial-cluster="+strings.Join(members, ","),
			"--listen-client-urls="+client, "--advertise-client-urls="+client, "--listen-peer-urls="+peer, "--initial-advertise-peer-urls="+peer)
		proctest.Start(b, command)
		out.pids = append(out.pids, command.Process.Pid)
	}
	put := func(ctx context.Context, client int) error {
		key := fmt.Sprintf("bench/%d", client)
		message := append([]byte{0x0a, byte(len(key))}, key...)                          // field 1
		message = append(append(message, 0x12, 0x80, 0x02), strings.Repeat("v", 256)...) // field 2, of 256 bytes
		changeValue(message)
		return clients[client%n].Invoke(ctx, "/etcdserverpb.KV/Put", message, nil, grpc.ForceCodec(asTheyAre{}))
	}
	for i := range n {
		client, err := grpc.NewClient(fmt.Sprintf("127.0.0.1:%d", ports[i]), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { client.Close() })
		clients = append(clients, client)
		eventually(b, readyLimit, "etcd takes writes", func(ctx context.Context) error { return put(ctx, i) })
	}
	out.run = func(d time.Duration) int {
		end := time.Now().Add(d)
		var done atomic.Int64
		var group sync.WaitGroup
		for i := range manyAuthorizers {
			group.Go(func() {
				for time.Now().Before(end) {
					if err := put(context.Background(), i); err != nil {
						b.Error(err)
						return
					}
					done.Add(1)
				}
			})
		}
		group.Wait()
		return int(done.Load())
	}
	return out
}

// BenchmarkWritesBesideEtcd compares Muster with etcd while 64 clients write changing values of 256
// bytes. Each HTTP client has its own connection, because HTTP/1.1 cannot share one.
// Both systems acknowledge a write only when it is on the disks of a quorum of servers.
//
// The clients are spread over the servers. The CPU time is per request, is summed over all servers,
// and excludes the clients. [compare] reports the median of the measured ratios, which can differ
// from the ratio of the median times.
func BenchmarkWritesBesideEtcd(b *testing.B) {
	for _, servers := range []int{1, 3} {
		b.Run(fmt.Sprintf("servers=%d", servers), func(b *testing.B) {
			peer := etcdServers(b, servers)
			compare(b, musterServers(b, servers, ""), peer)
		})
	}
}

// BenchmarkAuditedWrites compares a server that writes an audit log with one that does not.
func BenchmarkAuditedWrites(b *testing.B) {
	const acls = `acl { enabled = true default_policy = "deny" tokens { initial_management = %q default = %[1]q } }`
	hcl := fmt.Sprintf(acls, "11111111-2222-4333-8444-000000000001")
	compare(b, musterServers(b, 1, fmt.Sprintf("%s\naudit_file = %q", hcl, filepath.Join(b.TempDir(), "audit.log"))), musterServers(b, 1, hcl))
}

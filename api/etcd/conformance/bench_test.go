package conformance

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

var (
	window   = flag.Duration("window", 700*time.Millisecond, "the duration of each of a benchmark row's two measurements per product")
	profiles = flag.String("profiles", "", "write a CPU profile of Muster's leader for each benchmark row to this `directory`")
)

const (
	valueBytes  = 256
	rangeKeys   = 1000
	watchers    = 1000
	memoryKeys  = 100_000
	connections = 12 // spread evenly over the servers, starting at the leader
)

// product is a cluster of Muster or etcd that is being benchmarked, with its clients.
type product struct {
	nodes   []*node
	clients []*clientv3.Client
}

func newProduct(b *testing.B, nodes []*node, keys int) *product {
	awaitReads(b, nodes)
	p := &product{nodes: nodes}
	for i := range connections {
		p.clients = append(p.clients, connect(b, nodes[i%len(nodes)].endpoint))
	}
	for first := 0; first < keys; first += 100 {
		puts := make([]clientv3.Op, 100)
		for i := range puts {
			puts[i] = clientv3.OpPut(benchKey("read", first+i), benchValue())
		}
		_, err := p.clients[0].Txn(b.Context()).Then(puts...).Commit()
		check(b, err)
	}
	for _, client := range p.clients {
		awaitCount(b, client, "/read/", int64(keys))
	}
	return p
}

func benchKey(group string, n int) string { return fmt.Sprintf("/%s/%08d", group, n) }

// benchValue returns another value each time.
func benchValue() string { return fmt.Sprintf("%0*d", valueBytes, rand.Uint64()) }

// BenchmarkBesideEtcd reports operations per second and per CPU second of all servers. A ratio above 1 favors
// Muster. Rows run for a fixed time, so use -benchtime=1x.
func BenchmarkBesideEtcd(b *testing.B) {
	for _, servers := range []int{1, 3} {
		b.Run(fmt.Sprint("servers=", servers), func(b *testing.B) {
			muster := newProduct(b, startMuster(b, servers, 0, "enable_debug = true"), rangeKeys)
			etcd := newProduct(b, startEtcd(b, servers), rangeKeys)
			for _, row := range []struct {
				name string
				op   operation
			}{{"get", getKey}, {"range", getRange}, {"put", putKey}} {
				for _, clients := range []int{1, 16, 64, 256} {
					b.Run(fmt.Sprintf("%s/clients=%d", row.name, clients), func(b *testing.B) {
						compareRates(b, muster, etcd, func(p *product, u *usage) {
							u.measure(b, p, func() int64 { return p.repeat(b, clients, row.op) })
						})
					})
				}
			}
			if servers > 1 {
				b.Run("put/follower", func(b *testing.B) {
					compareRates(b, muster, etcd, func(p *product, u *usage) {
						follower := &product{clients: p.clients[1:]}
						u.measure(b, p, func() int64 { return follower.repeat(b, 1, putKey) })
					})
				})
			}
			for _, streams := range []int{connections, watchers} {
				b.Run(fmt.Sprint("watch/streams=", streams), func(b *testing.B) {
					compareRates(b, muster, etcd, func(p *product, u *usage) { p.fanOut(b, streams, u) })
				})
			}
		})
	}
}

// BenchmarkMemory reports one server's resident memory right after loading the keys. A ratio above 1 favors etcd.
func BenchmarkMemory(b *testing.B) {
	resident := func(nodes []*node) float64 {
		newProduct(b, nodes, memoryKeys)
		return nodes[0].stat(b, statResidentPages) * float64(os.Getpagesize()) / (1 << 20)
	}
	report(b, "MiB", resident(startMuster(b, 1, 0, "")), resident(startEtcd(b, 1)))
}

type operation func(context.Context, *clientv3.Client) error

func putKey(ctx context.Context, c *clientv3.Client) error {
	_, err := c.Put(ctx, benchKey("write", rand.IntN(10_000)), benchValue())
	return err
}

func getKey(ctx context.Context, c *clientv3.Client) error {
	return getExactly(ctx, c, 1, benchKey("read", rand.IntN(rangeKeys)))
}

func getRange(ctx context.Context, c *clientv3.Client) error {
	return getExactly(ctx, c, rangeKeys, "/read/", clientv3.WithPrefix())
}

func getExactly(ctx context.Context, c *clientv3.Client, want int, key string, options ...clientv3.OpOption) error {
	got, err := c.Get(ctx, key, options...)
	if err == nil && len(got.Kvs) != want {
		return fmt.Errorf("got %d keys, want %d", len(got.Kvs), want)
	}
	return err
}

// repeat runs op in concurrent clients for one window, and returns the number of calls.
func (p *product) repeat(b *testing.B, clients int, op operation) int64 {
	var calls atomic.Int64
	var group sync.WaitGroup
	end := time.Now().Add(*window)
	for i := range clients {
		group.Go(func() {
			for ; time.Now().Before(end); calls.Add(1) {
				if err := op(b.Context(), p.clients[i%connections]); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	group.Wait()
	return calls.Load()
}

// fanOut measures how many events the product delivers to many watchers. Each put waits until all
// watchers have received it, so that neither product can send several revisions at once.
func (p *product) fanOut(b *testing.B, streams int, u *usage) {
	var clients []clientv3.Watcher
	for i := range streams {
		clients = append(clients, clientv3.NewWatcher(p.clients[i%connections]))
		defer clients[i].Close()
	}
	ctx, channels := testContext(b), make([]clientv3.WatchChan, watchers)
	for i := range channels {
		channels[i] = clients[i%streams].Watch(ctx, "/watch/", clientv3.WithPrefix())
	}
	u.measure(b, p, func() int64 {
		return watchers * p.repeat(b, 1, func(ctx context.Context, c *clientv3.Client) error {
			if _, err := c.Put(ctx, benchKey("watch", 0), benchValue()); err != nil {
				return err
			}
			for _, channel := range channels {
				if r := <-channel; len(r.Events) != 1 {
					return fmt.Errorf("got %d events, want 1 (%v)", len(r.Events), r.Err())
				}
			}
			return nil
		})
	})
}

// usage holds the totals of the measurements of one product, Muster or etcd.
type usage struct{ operations, seconds, cpuSeconds float64 }

func (u *usage) measure(b *testing.B, p *product, work func() int64) {
	cpu, began := p.cpuSeconds(b), time.Now()
	u.operations += float64(work())
	u.seconds += time.Since(began).Seconds()
	u.cpuSeconds += p.cpuSeconds(b) - cpu
}

// compareRates measures Muster, etcd, etcd and Muster in that order, so that a gradual change in
// the machine's speed affects both products equally.
func compareRates(b *testing.B, muster, etcd *product, run func(*product, *usage)) {
	var m, e usage
	run(muster, &m)
	run(etcd, &e)
	run(etcd, &e)
	run(muster, &m)
	report(b, "op/s", m.operations/m.seconds, e.operations/e.seconds)
	report(b, "op/cpu-s", m.operations/m.cpuSeconds, e.operations/e.cpuSeconds)
	if *profiles != "" {
		done := make(chan error, 1)
		go func() { done <- saveProfile(b, muster.nodes[0]) }()
		for len(done) == 0 {
			run(muster, &m)
		}
		check(b, <-done)
	}
}

func report(b *testing.B, unit string, muster, etcd float64) {
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(muster, "muster-"+unit)
	b.ReportMetric(etcd, "etcd-"+unit)
	b.ReportMetric(muster/etcd, "ratio-"+unit)
}

func saveProfile(b *testing.B, n *node) error {
	response, err := http.Get(n.api + "/debug/pprof/profile?seconds=5")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return fmt.Errorf("reading the profile: %s (%v)", response.Status, err)
	}
	return os.WriteFile(filepath.Join(*profiles, strings.ReplaceAll(b.Name(), "/", "-")+".pprof"), data, 0o644)
}

// Field numbers in proc_pid_stat(5), and the unit of its times.
const (
	statUserTicks, statSystemTicks, statResidentPages = 14, 15, 24
	ticksPerSecond                                    = 100
)

func (p *product) cpuSeconds(b *testing.B) (sum float64) {
	for _, n := range p.nodes {
		sum += (n.stat(b, statUserTicks) + n.stat(b, statSystemTicks)) / ticksPerSecond
	}
	return sum
}

func (p *node) stat(b *testing.B, field int) float64 {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Pid()))
	check(b, err)
	value, err := strconv.ParseFloat(strings.Fields(string(data))[field-1], 64)
	check(b, err)
	return value
}

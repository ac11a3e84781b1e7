package integration_test

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

type bufferedConn struct {
	net.Conn
	r *bufio.Reader
}

func (c bufferedConn) Read(b []byte) (int, error) { return c.r.Read(b) }

// BenchmarkRequests runs clients and a durable server in one process, for profiling.
func BenchmarkRequests(b *testing.B) {
	a := agenttest.Start(b, agenttest.ZooKeeper(), agenttest.OnDisk(b.TempDir()))
	clients := make([]*client, 64)
	for i := range clients {
		c := connectTo(b, a, &client{timeout: time.Minute})
		c.Conn = bufferedConn{c.Conn, bufio.NewReader(c.Conn)}
		c.do(create(fmt.Sprint("/", i), persistent))
		clients[i] = c
	}
	run := func(name string, connections, pipelined int, request func(path string) fields) {
		b.Run(fmt.Sprintf("%s/clients=%d/pipelined=%d", name, connections, pipelined), func(b *testing.B) {
			var sent atomic.Int64
			var done sync.WaitGroup
			for i, c := range clients[:connections] {
				done.Go(func() {
					for sent.Add(int64(pipelined)) <= int64(b.N) {
						var requests []byte
						for range pipelined {
							requests = append(requests, frame(append(fields{1}, request(fmt.Sprint("/", i))...)...)...)
						}
						c.Write(requests)
						for range pipelined {
							if code := int32At(c.frame(), 12); code != 0 {
								b.Errorf("error code %d", code)
							}
						}
					}
				})
			}
			done.Wait()
		})
	}
	write := func(path string) fields { return set(path, fmt.Sprintf("%0100d", rand.Uint64())) }
	run("set", 1, 1, write)
	run("set", 16, 1, write)
	run("set", 64, 1, write)
	run("set", 1, 256, write)
	run("get", 64, 1, get)
}

package e2e

import (
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// sharedClients is the number of concurrent clients, which are spread over three servers.
const sharedClients = 6

// numberedRequest sends request number n.
type numberedRequest func(c *api.Client, n int) error

// sendWhile sends requests from concurrent clients. Each request takes its number from next, and
// the clients stop when more returns false.
func sendWhile(b *testing.B, c *proctest.Cluster, next *atomic.Int64, send numberedRequest, more func(n int) bool) {
	var clients sync.WaitGroup
	for i := range sharedClients {
		clients.Go(func() {
			for n := int(next.Add(1) - 1); more(n); n = int(next.Add(1) - 1) {
				if err := send(c.Servers[i%len(c.Servers)].Client, n); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	clients.Wait()
}

func sending(b *testing.B, c *proctest.Cluster, send numberedRequest) *contestant {
	var next atomic.Int64
	out := &contestant{run: func(d time.Duration) int {
		began, first := time.Now(), next.Load()
		sendWhile(b, c, &next, send, func(int) bool { return time.Since(began) < d })
		return int(next.Load()-first) - sharedClients
	}}
	for _, s := range c.Servers {
		out.pids = append(out.pids, s.Pid())
	}
	return out
}

// registerShared returns a request function that registers size instances in rotation, ten per
// service. Each pass over the instances changes their tags.
func registerShared(size int, ttl string) numberedRequest {
	return func(c *api.Client, n int) error {
		return c.Agent().ServiceRegister(&api.AgentServiceRegistration{
			Name: fmt.Sprint("app", n%size/10), ID: strconv.Itoa(n % size), Address: "192.0.2.1", Tags: []string{fmt.Sprint(ttl, n/size)},
			Check: &api.AgentServiceCheck{TTL: ttl, Status: api.HealthPassing},
		})
	}
}

// BenchmarkSharedNode compares TTL reports with session renewals, and a node of 20,000 instances with one of 2,000.
func BenchmarkSharedNode(b *testing.B) {
	const few, many = 2_000, 20_000
	start := func(size int) *proctest.Cluster {
		c := proctest.NewCluster(b, 3, 0, `shared_node = "apps" disable_coordinates = true`)
		c.Start(b)
		sendWhile(b, c, new(atomic.Int64), registerShared(size, "1h"), func(n int) bool { return n < size })
		return c
	}
	small, large := start(few), start(many)
	report := func(c *api.Client, n int) error {
		return c.Agent().UpdateTTL(fmt.Sprint("service:", n%many), "", api.HealthPassing)
	}
	b.Run("report beside renewal", func(b *testing.B) {
		id, _, err := large.Servers[0].Client.Session().Create(&api.SessionEntry{TTL: "1h"}, nil)
		if err != nil {
			b.Fatal(err)
		}
		compare(b, sending(b, large, report), sending(b, large, func(c *api.Client, _ int) error {
			_, _, err := c.Session().Renew(id, nil)
			return err
		}))
	})
	b.Run("round of reports", func(b *testing.B) {
		before := lastLogIndex(b, large)
		for b.Loop() {
			sendWhile(b, large, new(atomic.Int64), report, func(n int) bool { return n < many })
		}
		b.ReportMetric(float64(lastLogIndex(b, large)-before)/float64(b.N), "entries/op")
	})
	b.Run("lookup", func(b *testing.B) {
		lookup := func(c *api.Client, n int) error {
			_, _, err := c.Agent().AgentHealthServiceByName(fmt.Sprint("app", n%(few/10)))
			return err
		}
		compare(b, sending(b, large, lookup), sending(b, small, lookup))
	})
	b.Run("change", func(b *testing.B) {
		compare(b, sending(b, large, registerShared(many, "2h")), sending(b, small, registerShared(few, "2h")))
	})
}

func lastLogIndex(b *testing.B, c *proctest.Cluster) int {
	var self struct {
		Stats struct {
			Raft struct {
				Index int `json:"last_log_index,string"`
			}
		}
	}
	if err := c.Leader(b).Get(b.Context(), "/v1/agent/self", &self); err != nil || self.Stats.Raft.Index == 0 {
		b.Fatalf("cannot read the log index: %v", err)
	}
	return self.Stats.Raft.Index
}

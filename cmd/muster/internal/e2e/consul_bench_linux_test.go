package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// discoveryServer is one server of Muster or Consul.
type discoveryServer struct {
	pid, dnsPort int
	address      string
	client       *http.Client
	changes      atomic.Int64
}

// startConsul runs Consul as a black box, or skips the benchmark if that program is missing.
func startConsul(b *testing.B) *discoveryServer {
	path, err := exec.LookPath("consul")
	if err != nil {
		b.Skip(err)
	}
	p := agenttest.Ports(b, 4)
	command := exec.Command(path, "agent", "-server", "-bootstrap", "-bind=127.0.0.1", "-log-level=err", "-data-dir="+b.TempDir(), "-hcl=disable_update_check = true",
		fmt.Sprintf("-hcl=ports { http = %d dns = %d server = %d serf_lan = %d serf_wan = -1 }", p[0], p[1], p[2], p[3]))
	return &discoveryServer{pid: proctest.Start(b, command).Pid(), dnsPort: p[1], address: fmt.Sprint("127.0.0.1:", p[0])}
}

func (s *discoveryServer) call(method, path, body string) error {
	r, err := http.NewRequest(method, "http://"+s.address+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := s.client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if _, err = io.Copy(io.Discard, response.Body); response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s has the status %d", path, response.StatusCode)
	}
	return err
}

// register gives an instance of the service "s<size>" a new port. The instances take turns.
func (s *discoveryServer) register(size int) error {
	n := int(s.changes.Add(1))
	return s.call(http.MethodPut, "/v1/catalog/register", fmt.Sprintf(`{"Node": "h%d-%d", "Address": "10.0.%d.%d", "Service": {"Service": "s%[1]d", "Port": %[5]d},
		"Check": {"Name": "up", "ServiceID": "s%[1]d", "Status": "passing"}}`, size, n%size, n%size/256, n%size%256, 1+n%60000))
}

// repeating returns a load in which manyAuthorizers clients repeat a call.
func repeating(b *testing.B, call func() error) func(time.Duration) int {
	return func(d time.Duration) int {
		var done atomic.Int64
		var clients sync.WaitGroup
		end := time.Now().Add(d)
		for range manyAuthorizers {
			clients.Go(func() {
				for ; time.Now().Before(end); done.Add(1) {
					if err := call(); err != nil {
						b.Error(err)
						return
					}
				}
			})
		}
		clients.Wait()
		return int(done.Load())
	}
}

// load returns a contestant for one kind of request to a service with size instances. During reads,
// one of those instances changes ten times per second.
func (s *discoveryServer) load(b *testing.B, kind string, size int) *contestant {
	changing := func(d time.Duration) int {
		for end := time.Now().Add(d - 100*time.Millisecond); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			if err := s.register(size); err != nil {
				b.Error(err)
			}
		}
		return 0
	}
	c := &contestant{pids: []int{s.pid}}
	switch kind {
	case "catalog":
		c.run = repeating(b, func() error { return s.register(size) })
	case "health":
		c.run = together(changing, repeating(b, func() error { return s.call(http.MethodGet, fmt.Sprintf("/v1/health/service/s%d?passing", size), "") }))
	case "dns":
		question, err := new(dns.Msg).SetQuestion(fmt.Sprintf("s%d.service.consul.", size), dns.TypeA).Pack()
		if err != nil {
			b.Fatal(err)
		}
		c.run = together(changing, asking(b, manyAuthorizers, "udp", fmt.Sprint("127.0.0.1:", s.dnsPort), question))
	}
	return c
}

// BenchmarkDiscoveryBesideConsul has 64 clients register instances in the catalog, read a service's
// healthy instances over HTTP, and resolve the service over DNS. Each system has one server with its
// default settings.
func BenchmarkDiscoveryBesideConsul(b *testing.B) {
	consul, p := startConsul(b), startServer(b, proctest.NewConfig(b, ""))
	muster := &discoveryServer{pid: p.Pid(), dnsPort: p.Ports.DNS, address: p.Address()}
	for _, size := range []int{3, 500} {
		for _, s := range []*discoveryServer{muster, consul} {
			s.client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 2 * manyAuthorizers, DisableCompression: true}}
			for range size {
				eventually(b, readyLimit, "it takes registrations", func(context.Context) error { return s.register(size) })
			}
		}
		for _, kind := range []string{"catalog", "health", "dns"} {
			b.Run(fmt.Sprintf("%s/instances=%d", kind, size), func(b *testing.B) { compare(b, muster.load(b, kind, size), consul.load(b, kind, size)) })
		}
	}
}

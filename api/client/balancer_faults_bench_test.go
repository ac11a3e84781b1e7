package client_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	consul "github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/api/client"
)

// BenchmarkFaultyInstance counts the failures among 500 requests after one of three instances becomes faulty, halfway
// between two checks. The caller sends 20 POST requests per second, with a timeout of one second. All faults run at
// once, each with its own service, so a round takes about 45 seconds.
func BenchmarkFaultyInstance(b *testing.B) {
	a := agenttest.Start(b, agenttest.HCL(`log_level = "ERR"`))
	balancer := must(client.New(&consul.Config{Address: a.HTTP})).Balancer(client.BalancerOptions{})
	defer balancer.Close()
	caller := &http.Client{Transport: balancer.Transport(&http.Transport{}), Timeout: time.Second}
	failures := map[string]*atomic.Int64{}
	for round := 0; b.Loop(); round++ {
		var scenarios sync.WaitGroup
		for _, checks := range []struct{ interval, timeout time.Duration }{{10 * time.Second, 10 * time.Second}, {2 * time.Second, time.Second}} {
			for _, fault := range []string{"crash", "hang", "503", "503-unchecked"} {
				name := fmt.Sprint(fault, "-", checks.interval)
				if failures[name] == nil {
					failures[name] = new(atomic.Int64)
				}
				service, failed := fmt.Sprint(name, "-", round), failures[name]
				var faulty *faultyInstance // the last one
				for i := range 3 {
					faulty = startFaultyInstance(b, fault)
					a.Put(b, "/v1/agent/service/register", fmt.Sprintf(`{"Name": %q, "ID": "%[1]s-%d", "Address": "127.0.0.1", "Port": %d,
						"Check": {"HTTP": "%s/health", "Interval": "%v", "Timeout": "%v", "Status": "passing"}}`,
						service, i, faulty.Listener.Addr().(*net.TCPAddr).Port, faulty.URL, checks.interval, checks.timeout))
				}
				scenarios.Go(func() {
					url := "http://" + service + ".service.consul/"
					<-faulty.checked
					<-faulty.checked // the first run follows the registration, and need not be on the schedule
					sendOrders(caller, url, int(checks.interval/2/orderInterval))
					faulty.begin()
					failed.Add(sendOrders(caller, url, 500))
				})
			}
		}
		scenarios.Wait()
	}
	for name, failed := range failures {
		b.ReportMetric(float64(failed.Load())/float64(b.N), name)
	}
}

const orderInterval = time.Second / 20

// sendOrders sends requests at a fixed rate, and returns how many have failed.
func sendOrders(c *http.Client, url string, count int) int64 {
	var failed atomic.Int64
	var requests sync.WaitGroup
	ticker := time.NewTicker(orderInterval)
	defer ticker.Stop()
	for range count {
		<-ticker.C
		requests.Go(func() {
			response, err := c.Post(url, "text/plain", strings.NewReader("order"))
			if err == nil {
				response.Body.Close()
			}
			if err != nil || response.StatusCode != http.StatusOK {
				failed.Add(1)
			}
		})
	}
	requests.Wait()
	return failed.Load()
}

// faultyInstance is an HTTP server that works normally until begun is set, and then shows its
// fault.
type faultyInstance struct {
	*httptest.Server
	fault   string
	begun   atomic.Bool
	checked chan struct{} // receives a value for each check
}

func startFaultyInstance(b *testing.B, fault string) *faultyInstance {
	in := &faultyInstance{fault: fault, checked: make(chan struct{}, 2)}
	in.Server = httptest.NewServer(in)
	b.Cleanup(func() {
		in.begun.Store(false)
		in.CloseClientConnections()
		in.Close()
	})
	return in
}

func (in *faultyInstance) begin() {
	in.begun.Store(true)
	if in.fault == "crash" {
		in.Listener.Close()
		in.CloseClientConnections()
	}
}

func (in *faultyInstance) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	isCheck := r.URL.Path == "/health"
	if isCheck {
		select {
		case in.checked <- struct{}{}:
		default:
		}
	}
	switch {
	case !in.begun.Load():
	case in.fault == "hang":
		<-r.Context().Done()
	case in.fault == "503" || !isCheck:
		w.WriteHeader(http.StatusServiceUnavailable)
	}
}

package client

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"syscall"
	"testing"
	"time"
)

// BenchmarkBalancer reports the ratio between the CPU time of a request through a balancer and that
// of a request through a bare transport. The bare transport calls the same addresses at random.
// Both times include the work of a minimal server.
func BenchmarkBalancer(b *testing.B) {
	for _, c := range []struct {
		size    int
		timeout time.Duration // costs more with any transport that net/http does not know
	}{{3, 0}, {1000, 0}, {3, time.Minute}} {
		b.Run(fmt.Sprint(c.size, " instances and timeout ", c.timeout), func(b *testing.B) {
			var instances []InstanceShare
			var urls []string
			for i := range c.size {
				at := serveMinimally(b)
				instances = append(instances, InstanceShare{ServiceID: fmt.Sprint(i), Address: "127.0.0.1", Port: at.Port, Tier: 1, Share: 1})
				urls = append(urls, fmt.Sprintf("http://%v/", at))
			}
			base := http.DefaultTransport.(*http.Transport).Clone()
			base.MaxIdleConns = 0
			defer base.CloseIdleConnections()
			balancer, _ := newFake(b, instances...)
			balanced := &http.Client{Transport: balancer.Transport(base), Timeout: c.timeout}
			bare := &http.Client{Transport: base, Timeout: c.timeout}
			var ratios, times []float64
			for b.Loop() {
				took := cpuPerRequest(b, balanced, []string{webURL})
				times = append(times, took)
				ratios = append(ratios, took/cpuPerRequest(b, bare, urls))
			}
			slices.Sort(ratios)
			slices.Sort(times)
			b.ReportMetric(times[len(times)/2], "cpu-µs/request")
			b.ReportMetric(ratios[len(ratios)/2], "ratio")
		})
	}
}

func cpuPerRequest(b *testing.B, c *http.Client, urls []string) (microseconds float64) {
	const requests = 5000
	spent := func() time.Duration {
		var usage syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	before := spent()
	for range requests {
		request, _ := http.NewRequestWithContext(context.Background(), http.MethodGet, urls[rand.N(len(urls))], nil)
		response, err := c.Do(request)
		if err != nil {
			b.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, response.Body)
		response.Body.Close()
	}
	return float64((spent() - before).Microseconds()) / requests
}

// serveMinimally answers each empty line with a fixed response.
func serveMinimally(b *testing.B) *net.TCPAddr {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				for lines := bufio.NewScanner(conn); lines.Scan(); {
					if len(lines.Bytes()) == 0 {
						_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
					}
				}
			}()
		}
	}()
	return l.Addr().(*net.TCPAddr)
}

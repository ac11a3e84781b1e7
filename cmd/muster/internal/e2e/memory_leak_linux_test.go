package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// A client leaks more connections than the limit per address allows. An agent with little memory
// must neither run out of memory nor stop running its checks.
func TestMemoryLimitLeakedConnections(t *testing.T) {
	if !*memoryTest {
		t.Skip("enable with -memory")
	}
	forEachRole(t, testLeakedConnections)
}

func testLeakedConnections(t *testing.T, via role) {
	const limit, connections = 128 << 20, 2100
	const header = " HTTP/1.1\r\nHost: 127.0.0.1\r\n"
	for name, request := range map[string]string{
		"silent":             "",
		"idle":               "GET /v1/agent/self" + header + "\r\n",
		"blocking queries":   "GET /v1/shares/web-#?stale&index=999999999" + header + "\r\n",
		"streams":            "GET /v1/watch?prefix=#" + header + "\r\n",
		"unfinished headers": "GET /v1/agent/self" + header + "Large: " + strings.Repeat("a", 200_000),
		"large headers":      "GET /v1/shares/web-#?stale&index=999999999" + header + "Large: " + strings.Repeat("a", 200_000) + "\r\n\r\n",
		"stalled uploads":    "PUT /v1/kv/#" + header + "Content-Length: 500000\r\n\r\n" + strings.Repeat("a", 30_000),
	} {
		t.Run(name, func(t *testing.T) {
			c := via.newCluster(t, fmt.Sprintf("limits { memory_bytes = %d }", limit))
			for _, a := range c.Agents() {
				a.Env = defaultCollector
			}
			c.Start(t)
			a := via.agentOf(t, c)
			var status atomic.Int64
			status.Store(http.StatusOK)
			target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) }))
			defer target.Close()
			mustRun(t, a, "services register -name=web -port=80 -check-interval=1s -check-http="+target.URL)
			expectPorts(t, a, "web.service.consul.", 80)

			for i := range connections {
				conn, err := net.Dial("tcp", a.Address())
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				_, _ = io.WriteString(conn, strings.ReplaceAll(request, "#", fmt.Sprint(i))) // the agent may have closed it
			}
			// The agent must still accept a new connection after all the leaked ones.
			fresh := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
			eventually(t, recoverLimit, "a TTL check can be registered", func(ctx context.Context) error {
				r, _ := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+a.Address()+"/v1/agent/service/register",
					strings.NewReader(`{"Name": "db", "Port": 81, "Check": {"TTL": "1h", "Status": "passing"}}`))
				response, err := fresh.Do(r)
				if err != nil {
					return err
				}
				defer response.Body.Close()
				if response.StatusCode != http.StatusOK {
					return fmt.Errorf("status %s", response.Status)
				}
				return nil
			})
			expectPorts(t, a, "db.service.consul.", 81)
			status.Store(http.StatusServiceUnavailable)
			expectPorts(t, a, "web.service.consul.")
			status.Store(http.StatusOK)
			expectPorts(t, a, "web.service.consul.", 80)

			for _, a := range c.Agents() {
				used := usageOf(t, a.Pid())
				peak := used.peak - (used.resident - used.anonymous) // the kernel can reclaim the pages of the program's file
				if t.Logf("%s used at most %d MiB, or %d MiB with mapped files", a.Name, peak>>20, used.peak>>20); peak > limit {
					t.Errorf("%s has exceeded its memory limit", a.Name)
				}
			}
		})
	}
}

package cluster_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestHalfClosedConnections(t *testing.T) { agenttest.Virtual(t, testHalfClosedConnections) }

func testHalfClosedConnections(t *testing.T) {
	send := func(a *agenttest.Agent, request string) (ok bool, took time.Duration) {
		conn, err := a.Dial(t.Context(), "tcp", a.HTTP)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		began := time.Now()
		fmt.Fprintf(conn, "%s HTTP/1.0\r\n\r\n", request)
		_ = conn.(interface{ CloseWrite() error }).CloseWrite()
		response, _ := io.ReadAll(conn)
		return strings.HasPrefix(string(response), "HTTP/1.0 200"), time.Since(began)
	}
	c := agenttest.StartCluster(t, 3, 1)
	for _, a := range c.Agents() {
		for _, request := range []string{"PUT /v1/kv/a", "GET /v1/kv/a?consistent", "GET /v1/health/service/consul", "GET /v1/status/leader"} {
			if ok, _ := send(a, request); !ok {
				t.Errorf("%s failed at %s", request, a.Name)
			}
		}
		if _, took := send(a, "GET /v1/kv/a?index=99999"); took > time.Second {
			t.Errorf("a blocking query at %s outlived its client by %v", a.Name, took)
		}
	}
	// First stop two servers, so that the remaining one has no leader. Then stop that one too, so
	// that the client agent has no server.
	for i, stopped := range [][]*agenttest.Agent{c.Servers[:2], c.Servers[2:]} {
		for _, s := range stopped {
			_ = s.Stop()
		}
		time.Sleep(time.Minute)
		a := c.Agents()[2+i]
		if ok, took := send(a, "PUT /v1/kv/late"); ok || took > 100*time.Millisecond {
			t.Errorf("a write waited at %s for %v after the end of its input", a.Name, took)
		}
	}
}

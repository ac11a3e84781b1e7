package e2e

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// With the manual's configuration, nginx sends requests to an instance only while the instance is
// healthy.
func TestE2ENginx(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	withAndWithoutACLs(t, testNginx)
}

func testNginx(t *testing.T, s *proctest.Config) {
	agent := startRecipeServer(t, s)
	web := newInstance(t, "web-1")
	web.register(t, agent, 1)

	proxy := startNginx(t, s.DNSAddress(), web.port)
	answers := func(what string, well bool) {
		t.Helper()
		eventually(t, settleLimit, what, func(ctx context.Context) error {
			name, err := proxy.request(ctx)
			if (err == nil && name == web.name) != well {
				return fmt.Errorf("nginx answers %q, %v", name, err)
			}
			return nil
		})
	}
	answers("nginx reaches the instance", true)
	web.ill.Store(true)
	answers("nginx does not reach an instance that is ill", false)
	web.ill.Store(false)
	answers("nginx reaches it again", true)
}

// startNginx runs the sample configuration for instances on a port.
func startNginx(t *testing.T, resolver string, port int) *haproxy {
	t.Helper()
	address := fmt.Sprintf("127.0.0.1:%d", proctest.FreePorts(t).HTTP)
	sample := replaceOnce(t, manualSample(t, "load-balancing.md", "nginx"), "127.0.0.1:8600", resolver)
	sample = replaceOnce(t, sample, "listen 80;", "listen "+address+";")
	sample = replaceOnce(t, sample, ":9001", ":"+strconv.Itoa(port))
	folder := t.TempDir()
	text := "daemon off;\nmaster_process off;\npid nginx.pid;\nerror_log stderr;\nevents {}\nhttp {\naccess_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		text += kind + "_temp_path " + folder + ";\n"
	}
	runProgram(t, findProgram(t, "nginx"), text+sample+"}\n", "-p", folder, "-c", "")
	proxy := &haproxy{address: address, client: &http.Client{Timeout: settleLimit}}
	t.Cleanup(proxy.client.CloseIdleConnections)
	return proxy
}

package e2e

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

var (
	rolloutPeer  = flag.String("rollout.peer", "", "another Muster `binary` that BenchmarkRollout also measures")
	rolloutBatch = flag.Int("rollout.batch", 25, "how many instances BenchmarkRollout replaces in one change")
)

const (
	rolloutInstances = 500
	rolloutOthers    = 10_000
	rolloutServices  = 100 // of the other instances
	rolloutNodes     = 500
	rolloutLimit     = 10 * time.Minute
)

// BenchmarkRollout replaces the instances of a service while Traefik and Prometheus follow the catalog, each through
// its own client agent. It reports the CPU time of the three servers and the bytes that they write, for each change.
// A change is a transaction that replaces a batch, and the next one waits until Traefik has it.
func BenchmarkRollout(b *testing.B) {
	for _, program := range []string{"traefik", "prometheus"} {
		if _, err := exec.LookPath(program); err != nil {
			b.Skipf("%s is not on PATH", program)
		}
	}
	b.Run("this", func(b *testing.B) { benchmarkRollout(b, proctest.Binary(b)) })
	if *rolloutPeer != "" {
		b.Run("peer", func(b *testing.B) { benchmarkRollout(b, *rolloutPeer) })
	}
}

func benchmarkRollout(b *testing.B, binary string) {
	c := proctest.NewCluster(b, 3, 2, `log_level = "warn"`+"\nlimits { http_max_conns_per_client = 1000 }")
	c.Binary, c.RaftMultiplier, c.Timeout = binary, 10, rolloutLimit
	c.Start(b)
	r := &followedRollout{b: b, server: c.Leader(b)}
	var ops []string
	for n := range rolloutNodes {
		ops = append(ops, fmt.Sprintf(`{"Node": {"Verb": "set", "Node": {"Node": "app-%d", "Address": "127.1.%d.%d"}}}`, n, n>>8, n&255))
	}
	for n := range rolloutOthers {
		ops = append(ops, rolloutInstance(fmt.Sprint("other-", n%rolloutServices), n, 1000+n/rolloutNodes)...)
	}
	for n := range rolloutInstances {
		ops = append(ops, rolloutInstance("web", n, 1)...)
	}
	r.transact(ops)
	r.startFollowers(c.Clients[0], c.Clients[1])
	r.awaitTraefik(0)
	r.awaitPrometheus(1)

	changes := 0
	serverCPU, serverBytes := rolloutCost(b, c.Servers)
	agentCPU, _ := rolloutCost(b, c.Clients)
	for first := 0; first < rolloutInstances; first += *rolloutBatch {
		ops, changes = nil, changes+1
		end := min(first+*rolloutBatch, rolloutInstances)
		for n := first; n < end; n++ {
			ops = append(ops, fmt.Sprintf(`{"Service": {"Verb": "delete", "Node": "app-%d", "Service": {"ID": "web-%d-1", "Service": "web"}}}`, n%rolloutNodes, n))
			ops = append(ops, rolloutInstance("web", n, 2)...)
		}
		r.transact(ops)
		r.awaitTraefik(end)
	}
	r.awaitPrometheus(2)
	cpu, bytes := rolloutCost(b, c.Servers)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric((cpu-serverCPU)/float64(changes), "server-ms/change")
	b.ReportMetric((bytes-serverBytes)/float64(changes), "server-bytes/change")
	cpu, _ = rolloutCost(b, c.Clients)
	b.ReportMetric((cpu-agentCPU)/float64(changes), "agent-ms/change")
}

// rolloutInstance returns the operations that register an instance with a check.
func rolloutInstance(service string, n, port int) []string {
	node, id := fmt.Sprint("app-", n%rolloutNodes), fmt.Sprintf("%s-%d-%d", service, n, port)
	return []string{
		fmt.Sprintf(`{"Service": {"Verb": "set", "Node": %q, "Service": {"ID": %q, "Service": %q, "Port": %d, "Tags": ["traefik.enable=%t"]}}}`,
			node, id, service, port, service == "web"),
		fmt.Sprintf(`{"Check": {"Verb": "set", "Check": {"Node": %q, "CheckID": %q, "ServiceID": %[2]q, "Name": "up", "Status": "passing"}}}`, node, id),
	}
}

// rolloutCost returns the milliseconds of CPU time that agents have used, and the bytes that they have written to
// sockets and files.
func rolloutCost(b *testing.B, agents []*proctest.Agent) (cpu, bytes float64) {
	for _, a := range agents {
		var read, written float64
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", a.Pid()))
		if err == nil {
			_, err = fmt.Sscanf(string(text), "rchar: %f\nwchar: %f", &read, &written)
		}
		if err != nil {
			b.Fatal(err)
		}
		cpu, bytes = cpu+spentBy(b, a.Pid()).Seconds()*1000, bytes+written
	}
	return cpu, bytes
}

// followedRollout holds a server for the writes, and the addresses of the followers' APIs.
type followedRollout struct {
	b                   *testing.B
	server              *proctest.Agent
	traefik, prometheus string
}

func (r *followedRollout) transact(ops []string) {
	for batch := range slices.Chunk(ops, 120) {
		if _, err := rolloutRequest(r.b.Context(), "PUT", r.server.Address()+"/v1/txn", "["+strings.Join(batch, ",")+"]"); err != nil {
			r.b.Fatal(err)
		}
	}
}

func (r *followedRollout) startFollowers(forTraefik, forPrometheus *proctest.Agent) {
	ports, dir := proctest.FreePorts(r.b), r.b.TempDir()
	r.traefik, r.prometheus = fmt.Sprint("127.0.0.1:", ports.HTTP), fmt.Sprint("127.0.0.1:", ports.DNS)
	start := func(program, configuration string, arguments ...string) {
		file := filepath.Join(dir, program+".yml")
		if err := os.WriteFile(file, []byte(configuration), 0o600); err != nil {
			r.b.Fatal(err)
		}
		arguments[len(arguments)-1] += file
		proctest.Start(r.b, exec.Command(program, arguments...))
	}
	start("traefik", fmt.Sprintf(`
global: {checkNewVersion: false, sendAnonymousUsage: false}
entryPoints: {traefik: {address: %q}, web: {address: "127.0.0.1:%d"}}
api: {insecure: true}
providers:
  providersThrottleDuration: 200ms
  consulCatalog: {endpoint: {address: %q}, watch: true, exposedByDefault: false}
`, r.traefik, ports.Server, forTraefik.Address()), "--configFile=")
	// Prometheus watches every service, but keeps only the targets of one.
	start("prometheus", fmt.Sprintf(`
scrape_configs:
  - job_name: services
    scrape_interval: 24h
    consul_sd_configs: [{server: %q, refresh_interval: 1s}]
    relabel_configs: [{source_labels: [__meta_consul_service], regex: web, action: keep}]
`, forPrometheus.Address()), "--storage.tsdb.path="+dir, "--web.listen-address="+r.prometheus, "--config.file=")
}

// awaitTraefik waits until Traefik has all instances, of which so many have been replaced.
func (r *followedRollout) awaitTraefik(replaced int) {
	proctest.Eventually(r.b, rolloutLimit, "Traefik has the instances", func(ctx context.Context) error {
		var service struct {
			LoadBalancer struct{ Servers []struct{ URL string } }
		}
		body, err := rolloutRequest(ctx, "GET", r.traefik+"/api/http/services/web@consulcatalog", "")
		if err == nil {
			err = json.Unmarshal(body, &service)
		}
		old, total := 0, len(service.LoadBalancer.Servers)
		for _, s := range service.LoadBalancer.Servers {
			if strings.HasSuffix(s.URL, ":1") {
				old++
			}
		}
		if err == nil && (total != rolloutInstances || total-old != replaced) {
			err = fmt.Errorf("it has %d, of which %d are old", total, old)
		}
		return err
	})
}

// awaitPrometheus waits until all targets have a port.
func (r *followedRollout) awaitPrometheus(port int) {
	proctest.Eventually(r.b, rolloutLimit, "Prometheus has the targets", func(ctx context.Context) error {
		time.Sleep(time.Second) // the list is large
		body, err := rolloutRequest(ctx, "GET", r.prometheus+"/api/v1/targets?state=active", "")
		if n := strings.Count(string(body), fmt.Sprintf(`"__meta_consul_service_port":"%d"`, port)); err == nil && n != rolloutInstances {
			err = fmt.Errorf("it has %d with port %d", n, port)
		}
		return err
	})
}

func rolloutRequest(ctx context.Context, method, target, body string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+target, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %.200s", target, response.Status, answer)
	}
	return answer, err
}

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// With the manual's configuration, Prometheus discovers and scrapes the services in the catalog,
// and stops when they are deregistered.
func TestE2EPrometheus(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	withAndWithoutACLs(t, testPrometheusDiscovery)
	t.Run("agent metrics", testPrometheusScrapesSecureAgent)
}

func testPrometheusDiscovery(t *testing.T, s *proctest.Config) {
	program := findProgram(t, "prometheus")
	address := fmt.Sprintf("127.0.0.1:%d", proctest.FreePorts(t).HTTP)
	agent := startRecipeServer(t, s)
	sample := "global: {scrape_interval: 100ms, scrape_timeout: 100ms}\n" +
		replaceOnce(t, manualSample(t, "integrations.md", "Prometheus"), `"127.0.0.1:8500"`, `"`+s.Address()+`", refresh_interval: 100ms`)
	if file := loadBalancerTokenFile(t, agent); file != "" {
		sample = replaceOnce(t, sample, "refresh_interval:", fmt.Sprintf("datacenter: dc1, authorization: {credentials_file: %q}, refresh_interval:", file))
	}
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "orders_total 7") }))
	t.Cleanup(web.Close)
	at, err := url.Parse(web.URL)
	if err != nil {
		t.Fatal(err)
	}
	port, err := strconv.Atoi(at.Port())
	if err != nil {
		t.Fatal(err)
	}
	if err := agent.Client.Agent().ServiceRegister(&api.AgentServiceRegistration{Name: "shop", Address: "127.0.0.1", Port: port}); err != nil {
		t.Fatal(err)
	}
	prometheus := runProgram(t, program, sample, "--storage.tsdb.path="+t.TempDir(), "--web.listen-address="+address, "--config.file=")
	has := func(what, want string) {
		t.Helper()
		eventually(t, settleLimit, what, func(ctx context.Context) error {
			if strings.Contains(prometheus.Output(), "field consul_sd_configs not found") {
				t.Skipf("%s was built without this kind of service discovery", program)
			}
			got, err := queryPrometheus(ctx, address, "up")
			if err == nil && got != want {
				err = fmt.Errorf("Prometheus has %q, want %q", got, want)
			}
			return err
		})
	}
	has("only a service of people is scraped", "shop=1")
	if err := agent.Client.Agent().ServiceDeregister("shop"); err != nil {
		t.Fatal(err)
	}
	has("a service that is gone is scraped no longer", "")
}

// Prometheus scrapes a server of a secure cluster over HTTPS, with the manual's credentials.
func testPrometheusScrapesSecureAgent(t *testing.T) {
	t.Parallel()
	program, c, ports := findProgram(t, "prometheus"), proctest.NewConfig(t, ""), proctest.FreePorts(t)
	https, setup := ports.Server, exec.Command("sh", "-ec", `mkdir cluster; cd cluster; "$0" setup init "$1"; "$0" setup join -node=n1 -expect=1 -config-dir=../config server.secret`, binary(t), c.GossipAddress())
	setup.Dir = c.Dir
	if result := resultOf(t, setup); result.Code != 0 {
		t.Fatalf("%+v", result)
	}
	c.Token = strings.TrimSpace(readPage(t, filepath.Join(c.Dir, "cluster/root.token")))
	agent := startRecipeServer(t, c, "-config-dir="+filepath.Join(c.Dir, "config"), fmt.Sprintf("-hcl=ports { https = %d }", https))
	runOnWorkstation(t, agent, "monitoring.md", "Scraping a secure cluster")

	sample := readPage(t, sourceTop+"/configs/monitoring/prometheus-secure.yml")
	sample = replaceOnce(t, sample, `"10.0.0.11:8501", "10.0.0.12:8501", "10.0.0.13:8501"`, fmt.Sprintf(`"127.0.0.1:%d"`, https))
	sample = replaceOnce(t, sample, "scrape_interval: 15s", "scrape_interval: 1s")
	sample = strings.ReplaceAll(sample, "/etc/prometheus/", c.Dir+"/")
	address := fmt.Sprintf("127.0.0.1:%d", ports.HTTP)
	runProgram(t, program, sample, "--storage.tsdb.path="+t.TempDir(), "--web.listen-address="+address, "--config.file=")
	eventually(t, settleLimit, "Prometheus has the agent's metrics", func(ctx context.Context) error {
		got, err := queryPrometheus(ctx, address, "consul_server_isLeader")
		if err == nil && got != "=1" {
			err = fmt.Errorf("Prometheus has %q, want one series with the value 1", got)
		}
		return err
	})
}

// queryPrometheus returns the newest values of a metric, each with its service.
func queryPrometheus(ctx context.Context, address, metric string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/api/v1/query?query="+metric, nil)
	if err != nil {
		return "", err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	var answer struct {
		Data struct {
			Result []struct {
				Metric struct{ Service string }
				Value  [2]any
			}
		}
	}
	err = json.NewDecoder(response.Body).Decode(&answer)
	var values []string
	for _, r := range answer.Data.Result {
		values = append(values, fmt.Sprintf("%s=%v", r.Metric.Service, r.Value[1]))
	}
	return strings.Join(values, " "), err
}

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/parallel"
)

// Prometheus with the configuration of the manual finds services in the catalog and scrapes
// them, and no longer once they are gone.
func TestE2EPrometheus(t *testing.T) {
	parallel.Long(t)
	t.Parallel()
	program := findProgram(t, "prometheus")
	s := proctest.NewConfig(t, "")
	address := fmt.Sprintf("127.0.0.1:%d", proctest.FreePorts(t).HTTP)
	sample := "global: {scrape_interval: 100ms, scrape_timeout: 100ms}\n" +
		replaceOnce(t, manualSample(t, "integrations.md", "Prometheus"), `"127.0.0.1:8500"`, `"`+s.Address()+`", refresh_interval: 100ms`)
	agent := startServer(t, s)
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

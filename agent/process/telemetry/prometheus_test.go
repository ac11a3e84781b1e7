package telemetry

import (
	"bytes"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/health"
)

func TestPrometheusText(t *testing.T) {
	r := newRegistry(t, func(c *Config) { c.Prefix = "9 a-ü" })
	if _, on := newRegistry(t, func(c *Config) { c.Retention = 0 }).Prometheus(); on {
		t.Error("Prometheus is shown something without a retention time")
	}
	for ms := range 1000 {
		r.find(timer, "x", label{"odd-name", "a\"b\\c\nd\xff"}).add(float64(ms + 1))
		r.CheckRan("http", "passing", 2*time.Second)
	}
	r.find(counter, "muster.y").add(2)
	text, _ := r.Prometheus()
	for _, line := range []string{
		`# TYPE _9_a___x summary`,
		`_9_a___x_sum{odd_name="a\"b\\c\nd` + "\ufffd" + `"} 500500`,
		`_9_a___x_count{odd_name="a\"b\\c\nd` + "\ufffd" + `"} 1000`,
		`_9_a___check_run_seconds_sum{kind="http",status="passing"} 2000`,
		`_9_a___y_total 2`,
		`_9_a___raft_apply 0`,
		`_9_a___raft_commitTime{quantile="0.5"} NaN`,
	} {
		if !strings.Contains(string(text), "\n"+line+"\n") {
			t.Errorf("%s is not in %s", line, text)
		}
	}
}

func TestNamesThatDashboardsSelect(t *testing.T) {
	r := newRegistry(t)
	for _, route := range []string{"/v1/kv/_", "/v1/agent/self", "/v1/query/_", "/v1/query/_/execute"} {
		r.Requests(route)("GET", time.Millisecond, false)
	}
	text, _ := r.Prometheus()
	for _, start := range []string{
		`consul_api_http_count{method="GET",path="v1_kv_"} 1`,
		`consul_api_http_count{method="GET",path="v1_agent_self"} 1`,
		`consul_api_http_count{method="GET",path="v1_query_"} 2`,
		"go_goroutines ", "go_memstats_alloc_bytes ", "process_open_fds ", "process_cpu_seconds_total ",
	} {
		if n := strings.Count(string(text), "\n"+start); n != 1 {
			t.Errorf("%d lines start with %s", n, start)
		}
	}
}

// TestPromtool checks the Prometheus output with promtool. The only complaints allowed are about
// metric names that existing dashboards depend on.
func TestPromtool(t *testing.T) {
	tool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not installed")
	}
	r := newRegistry(t)
	for i := range table { // with a series for each
		r.find(table[i].kind, table[i].name, r.fixedLabels(&table[i])...)
	}
	text, _ := r.Prometheus()
	check := exec.Command(tool, "check", "metrics")
	check.Stdin = bytes.NewReader(text)
	said, err := check.CombinedOutput()
	if code := check.ProcessState.ExitCode(); code != 0 && code != 3 { // 3: only advice
		t.Fatalf("promtool cannot read the text: %v: %s", err, said)
	}
	aboutNames := regexp.MustCompile(`^consul_\w+ (counter metrics should have "_total" suffix|(non-histogram and non-summary|non-counter) metrics should not have "_(count|total)" suffix|` +
		`metric names should be written in 'snake_case' not 'camelCase'|metric names should not contain abbreviated units)$`)
	for line := range strings.Lines(string(said)) {
		if line = strings.TrimSpace(line); line != "" && !aboutNames.MatchString(line) {
			t.Error(line)
		}
	}
}

func TestInstanceSeriesCanBeFilteredOut(t *testing.T) {
	r, web := newRegistry(t), []health.InstanceCounts{{Service: "web", Drained: 2}}
	if got := string(r.InstanceSeries(web)); !strings.HasSuffix(got, `muster_service_instances{service="web",status="drained"} 2`+"\n") {
		t.Errorf("got %s", got)
	}
	r.SetFilter(Filter{Block: []string{"muster.service.instances"}, Others: true})
	if got := r.InstanceSeries(web); got != nil {
		t.Errorf("despite the filter: got %s", got)
	}
}

func TestServiceSeries(t *testing.T) {
	r := newRegistry(t, func(c *Config) { c.Prefix = "own" })
	got := string(r.ServiceSeries("muster.service.down", []string{"web", "a\"\n"}))
	if !strings.HasSuffix(got, "\n# TYPE own_service_down gauge\nown_service_down{service=\"web\"} 1\n"+`own_service_down{service="a\"\n"} 1`+"\n") {
		t.Errorf("got %s", got)
	}
	if got := r.ServiceSeries("muster.service.down", nil); got != nil {
		t.Errorf("without services: got %s", got)
	}
	r.SetFilter(Filter{Block: []string{"own.service"}, Others: true})
	if got := r.ServiceSeries("muster.service.down", []string{"web"}); got != nil {
		t.Errorf("despite the filter: got %s", got)
	}
}

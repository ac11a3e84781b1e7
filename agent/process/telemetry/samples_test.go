package telemetry

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// monitoring is the directory of the sample files for Prometheus and Grafana.
const monitoring = "../../../configs/monitoring"

var metricName = regexp.MustCompile(`\b(consul|muster)_[a-zA-Z0-9_]+`)

// TestSamplesUseMetricsThatAreThere checks that the dashboard, the alert rules and the manual refer
// only to metrics that exist.
func TestSamplesUseMetricsThatAreThere(t *testing.T) {
	r := newRegistry(t)
	known := map[string]bool{}
	for i := range table {
		name := prometheusName(&table[i], r.fullName(table[i].name))
		known[name] = true
		if table[i].kind == timer {
			known[name+"_sum"], known[name+"_count"] = true, true
		}
	}
	expressions := map[string][]string{}
	text := func(file string) string {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal([]byte(text(filepath.Join(monitoring, "grafana.json"))), &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			expressions["dashboard"] = append(expressions["dashboard"], target.Expr)
		}
	}
	rules, page := text(filepath.Join(monitoring, "alerts.yml")), text("../../../docs/operations/monitoring.md")
	expressions["alert rules"], expressions["manual"] = []string{rules}, []string{page}
	for where, all := range expressions {
		names := metricName.FindAllString(strings.Join(all, "\n"), -1)
		if len(names) < 15 {
			t.Errorf("the %s has only %q", where, names)
		}
		for _, name := range names {
			if !known[name] {
				t.Errorf("the %s has %s, which nobody measures", where, name)
			}
		}
	}
	for _, alert := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(rules, -1) {
		if !strings.Contains(page, "`"+alert[1]+"`") {
			t.Errorf("the manual does not say what to do about %s", alert[1])
		}
	}
}

// TestAlerts uses promtool to validate the sample Prometheus configuration, and to test the alert
// rules against simulated cluster failures.
func TestAlerts(t *testing.T) {
	tool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not installed")
	}
	for _, arguments := range [][]string{
		{"check", "config", filepath.Join(monitoring, "prometheus.yml")}, // and the rules, which it names
		{"test", "rules", "testdata/alerts.yml"},
	} {
		if said, err := exec.Command(tool, arguments...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v: %s", arguments, err, said)
		}
	}
}

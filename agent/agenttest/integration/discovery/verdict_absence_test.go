package discovery_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/health/verdict"
)

const prometheusPath = "/v1/agent/metrics?format=prometheus"

func TestWeightZeroEndsTheWarningsOfAbsence(t *testing.T) {
	for name, c := range map[string]struct {
		lookUp, warning, rule string
		fails                 bool
	}{
		"a service":        {"web", "a traffic rule with weight 0 ends", `{"Weight": 0}`, false},
		"a tag":            {"blue.web", "a traffic rule with weight 0 ends", `{"Tag": "blue", "Weight": 0}`, false},
		"a failed service": {"other", "lost its last instance", `{"Weight": 0}`, true},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				a := agenttest.StartCluster(t, 1, 0, agenttest.HCL(`raft_snapshot_threshold = 1, raft_snapshot_interval = "5s", raft_trailing_logs = 1`)).Servers[0]
				expect := func(level verdict.Level, text string) {
					t.Helper()
					for range 9 {
						time.Sleep(5 * time.Second)
						integration.Lookup(t, a, c.lookUp+".service.consul.")
					}
					awaitVerdict(t, a, 0, level, text, nil)
					vanished := 0
					if level == verdict.Warning && name != "a tag" {
						vanished = 1
					}
					integration.ExpectBody(t, a, prometheusPath, fmt.Sprint("\nmuster_services_vanished ", vanished))
					integration.ExpectBody(t, a, prometheusPath, "\nmuster_services_unavailable 0")
				}
				if name == "a tag" {
					a.Put(t, integration.RegisterPath, `{"Name": "web", "ID": "green"}`)
				}
				a.Put(t, integration.RegisterPath, `{"Name": "web", "Tags": ["blue"], "Check": {"TTL": "1h", "Status": "passing"}}`)
				if c.fails {
					a.Put(t, "/v1/agent/check/fail/service:web?note=crashed", "")
				}
				time.Sleep(time.Minute)
				a.Put(t, "/v1/agent/service/deregister/web", "")
				a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "other", "Weight": 0}, {"Weight": 5}]}`)
				expect(verdict.Warning, c.warning)
				if causes := fmt.Sprint(recentDiagnosis(t, a, "").Causes); strings.Contains(causes, "remove its other traffic rules") != (name == "a service") {
					t.Errorf("only a rule without a selector yields to the others, but got %s", causes)
				}
				if c.fails { // this policy only selects the instances that get traffic
					a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "blue", "Weight": 5}, {"Weight": 0}]}`)
					expect(verdict.Warning, c.warning)
				}
				a.Put(t, "/v1/traffic/web", `{"Weights": [`+c.rule+`]}`)
				expect(verdict.OK, "")
				a.Restart() // the removal is saved despite the rule
				integration.AwaitResponse(t, a, "DELETE /v1/traffic/web", http.StatusOK, "")
				expect(verdict.Warning, c.warning)
			})
		})
	}
}

func TestTagWhoseInstancesAllFailIsNamed(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t)
		for _, tag := range []string{"primary", "replica"} {
			a.Put(t, integration.RegisterPath, fmt.Sprintf(`{"Name": "db", "ID": %q, "Tags": [%[1]q], "Check": {"TTL": "1h", "Status": "passing"}}`, tag))
		}
		a.Put(t, "/v1/agent/check/fail/service:primary?note=crashed", "")
		awaitVerdict(t, a, time.Minute, verdict.Error, `The tag "primary" of service db has no available instance`, func(verdict.Result) {
			integration.Lookup(t, a, "primary.db.service.consul.")
		})
	})
}

func TestMetricsNameTheAffectedServicesThatTheTokenMayRead(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...).Servers[0]
		register := func(service, status string) {
			a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "host", "Address": "192.0.2.1", "Service": {"Service": %q},
				"Check": {"CheckID": %[1]q, "ServiceID": %[1]q, "Status": %q}}`, service, status))
		}
		register("own-well", "passing")
		for _, service := range []string{"own-down", "own-gone", "own-open", "own-" + strings.Repeat("x", 253)} {
			register(service, "critical")
		}
		for i := range 101 {
			register(fmt.Sprint("secret-", i), "critical")
		}
		a.Put(t, "/v1/traffic/own-open", `{"MinHealthyPercent": 50}`)
		a.Put(t, "/v1/catalog/deregister", `{"Node": "host", "ServiceID": "own-gone"}`)
		if _, text, err := a.Do(t.Context(), http.MethodGet, prometheusPath, nil); !strings.Contains(text, "\nmuster_services_unavailable 103\n") {
			t.Errorf("the first scrape after a change has an earlier count: %v", err)
		}
		scrape := func(rules string) []string {
			token := integration.Grant(t, a, 1, `agent_prefix "" { policy = "read" } `+rules)
			text := integration.AwaitResponse(t, a, "GET "+prometheusPath+"&token="+token, http.StatusOK, "\nmuster_services_unavailable 103\n")
			if rules != "" { // other tests cover the counts of readable services
				text = instanceSeries.ReplaceAllString(text, "")
			}
			return regexp.MustCompile(`(?m)^muster_service_.*`).FindAllString(text, -1)
		}
		if got := scrape(""); got != nil {
			t.Errorf("without service:read: got %q", got)
		}
		const want = `[muster_service_down{service="own-down"} 1 muster_service_failing_open{service="own-open"} 1 muster_service_vanished{service="own-gone"} 1]`
		if got := fmt.Sprint(scrape(`service_prefix "own-" { policy = "read" }`)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if got := scrape(`service_prefix "secret-" { policy = "read" }`); len(got) != 100 {
			t.Errorf("got %d series, want 100", len(got))
		}
	})
}

package ui_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// readVerdict checks the Web UI's headline, which summarizes the cluster's health, during faults
// that the catalog does not show.
func readVerdict(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.Etcd(), agenttest.HCL(`ui_config { enabled = true }`))
	for node, service := range map[string]string{"app-1": "web", "app-2": "web", "app-3": "billing"} {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "192.0.2.1", "Service": {"Service": %q}}`, node, service))
	}
	defer b.call("Page.navigate", map[string]any{"url": "about:blank"})
	b.call("Page.navigate", map[string]any{"url": a.URL("/ui/")})
	b.until(`one('.headline.passing h1', 'Nothing needs attention') && one('.head', 'Examined')`)
	b.screenshot("verdict-healthy.png")

	a.Put(t, "/v1/agent/service/register", `{"Name": "mail", "Check": {"Name": "queue", "TTL": "1h", "Status": "warning"}}`)
	b.until(`one('.headline.warning h1', '1 service needs attention')`)
	b.screenshot("verdict-warning.png")
	b.open("#/nodes/" + a.Name)
	b.until(`one('.instances .failure', 'queue is warning')`)
	b.screenshot("node-failure.png")
	a.Put(t, "/v1/agent/check/pass/service:mail", "")
	a.Put(t, "/v1/agent/service/maintenance/mail?enable=true&reason=new+disk", "")
	a.Put(t, "/v1/agent/service/register", `{"Name": "mail", "ID": "spare", "Tags": ["v2"], "Locality": {"Region": "eu", "Zone": "eu-1a"}}`)
	b.open("#/services/mail")
	b.until(`one('.failure', 'new disk')`)
	b.resize(390)
	b.click(".instance", "mail")
	b.until(`one('.why', 'The instance is in maintenance mode; to end it') && all('nav, .detail').every((e) => e.scrollWidth <= e.clientWidth)`)
	b.screenshot("remedy-phone.png")
	b.resize(1200)
	b.open("#/services")
	b.until(`one('.headline .status', 'planned') && one('h1', 'Planned work affects 1 service')`)
	b.screenshot("verdict-planned.png")
	a.Put(t, "/v1/agent/service/deregister/mail", "")

	a.PostEtcd(t, "/v3/maintenance/alarm", `{"action": "ACTIVATE", "memberID": "1", "alarm": "NOSPACE"}`)
	b.until(`one('.headline.critical h1', '1 fault needs attention') && one('[aria-label=Faults]', 'NOSPACE') && !one('.doctor', 'NOSPACE')`)

	a.Put(t, "/v1/drains", fmt.Sprintf(`{"Node": "app-2", "Reason": %q}`, markup))
	b.open("#/services/web")
	b.until(`one('.failure', 'Reason: <img') && !one('img')`)
	b.open("#/services")
	a.Put(t, "/v1/catalog/deregister", `{"Node": "app-2"}`)
	a.Put(t, "/v1/catalog/deregister", `{"Node": "app-3"}`)
	b.until(`one('h1', '1 drained host or instance is absent; 1 fault') && one('[aria-label=Absent]', 'billing') && one('[aria-label=Absent]', '<img') && !one('img')`)
	b.screenshot("verdict-fault.png")
}

// readUnsynced opens the page of an instance that its agent cannot sync because the token was
// deleted. The page is served by a different agent.
func readUnsynced(t *testing.T, b *browser) {
	c := agenttest.StartCluster(t, 1, 1, append(integration.DefaultDeny(), agenttest.HCL(`ui_config { enabled = true }`))...)
	server := c.Servers[0]
	server.Put(t, "/v1/agent/token/default", `{"Token": "`+integration.ManagementToken+`"}`)
	token := integration.Grant(t, server, 1, `service "web" { policy = "write" }`)
	c.Clients[0].Put(t, integration.RegisterPath+"?token="+token, `{"Name": "web"}`)
	integration.ExpectBody(t, server, "/v1/catalog/services", "web")
	integration.AwaitResponse(t, server, "DELETE /v1/acl/token/"+token, http.StatusOK, "true")
	integration.ExpectBody(t, server, "/v1/operator/doctor", "service-token")
	defer b.call("Page.navigate", map[string]any{"url": "about:blank"})
	b.call("Page.navigate", map[string]any{"url": server.URL("/ui/#/services/web")})
	b.until(`one('.why .warning', 'has no valid token') && one('.why .quiet', 'The hosts were examined')`)
}

// raiseNoAlarm has Prometheus evaluate the unmodified rules during a deployment, batch jobs, a rolling restart and a tour of the Web UI.
func raiseNoAlarm(t *testing.T, b *browser) {
	c := proctest.NewCluster(t, 3, 1, `ui_config { enabled = true }`)
	c.Start(t)
	await := startPrometheus(t, c)
	host := c.Clients[0]
	for i := range 3 {
		id, agent := fmt.Sprint("web-", i), host.Client.Agent()
		err := agent.ServiceRegister(&api.AgentServiceRegistration{Name: "web", ID: id, Check: &api.AgentServiceCheck{TTL: "1h"}})
		await(fmt.Sprintf("min(timestamp(up)) > %d", time.Now().Unix()+5)) // the gauges have seen the new instance
		if err = errors.Join(err, agent.UpdateTTL("service:"+id, "", "pass")); i > 0 {
			err = errors.Join(err, agent.ServiceDeregister(fmt.Sprint("web-", i-1)))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for i := range 3 {
		job, agent := fmt.Sprint("job-", i), host.Client.Agent()
		if err := errors.Join(agent.ServiceRegister(&api.AgentServiceRegistration{Name: job}), agent.ServiceDeregister(job)); err != nil {
			t.Fatal(err)
		}
	}
	for _, a := range c.Agents() {
		a.Stop(t, syscall.SIGTERM)
		await("up == 0")
		a.Start(t)
		c.AwaitHealthy(t)
		await("min(up) == 1")
	}
	b.call("Page.navigate", map[string]any{"url": "http://" + host.Address() + "/ui/"})
	b.until(`one('.rows a', 'web')`)
	for _, view := range []string{"services/web", "nodes", "nodes/c1", "keys", "sessions", "servers", "services"} {
		b.open("#/" + view)
		await(fmt.Sprintf("min(timestamp(up)) > %d", time.Now().Unix()+1))
	}
	b.until(`one('h1', 'Nothing needs attention')`)
	b.call("Page.navigate", map[string]any{"url": "about:blank"})
	await("absent(ALERTS)") // none is pending, so none can fire later
	await(`absent(count_over_time(ALERTS{alertstate="firing"}[1h]))`)
	await(`count_over_time(ALERTS{alertname="MusterAgentDown"}[1h])`) // the rules were evaluated
}

// startPrometheus scrapes a cluster. It returns a function that waits until a query has a result.
func startPrometheus(t *testing.T, c *proctest.Cluster) (await func(query string)) {
	dir, address := t.TempDir(), fmt.Sprint("127.0.0.1:", proctest.FreePorts(t).HTTP)
	rules, err := filepath.Abs("../../../../configs/monitoring/alerts.yml")
	var targets string
	for _, a := range c.Agents() {
		targets += fmt.Sprintf("%q, ", a.Address())
	}
	file := filepath.Join(dir, "prometheus.yml")
	if err := errors.Join(err, os.WriteFile(file, fmt.Appendf(nil, `{global: {scrape_interval: 1s, evaluation_interval: 500ms}, rule_files: [%q],
  scrape_configs: [{job_name: muster, metrics_path: /v1/agent/metrics, params: {format: [prometheus]}, static_configs: [{targets: [%s]}]}]}`, rules, targets), 0o600)); err != nil {
		t.Fatal(err)
	}
	proctest.Start(t, exec.Command("prometheus", "--config.file="+file, "--storage.tsdb.path="+dir, "--web.listen-address="+address))
	return func(query string) {
		t.Helper()
		proctest.Eventually(t, 4*time.Minute, query, func(ctx context.Context) error {
			got, err := integration.Try(ctx, http.DefaultClient, http.MethodGet, "http://"+address+"/api/v1/query?query="+url.QueryEscape(query), "")
			return integration.Check(strings.Contains(got.Body, `"value"`), "got %+v, %v", got, err)
		})
	}
}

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
	"github.com/muster-sd/muster/internal/testenv"
)

const (
	weekStep = 2 * time.Second
	// maxErrorTime is how long the verdict may be an error. A restart or a graceful stop fails its check for a part of it.
	maxErrorTime = 20 * time.Second
)

// criticalGauges matches the nonzero values of the gauges that trigger critical alerts about
// services.
var criticalGauges = regexp.MustCompile(`(?m)^muster_(services_unavailable|traffic_failing_open) [^0].*`)

// week simulates the everyday operation of a cluster without faults. As time passes, a load
// balancer resolves every name that has ever existed, and an operator watches the verdict, which is
// the summary of the cluster's health.
type week struct {
	*testing.T
	*agenttest.Cluster
	balancer *agenttest.Agent
	names    []string
	// failingSince is when the verdict became an error, or zero.
	failingSince time.Time
}

// pass lets the duration d pass, and returns the last verdict. It reads the gauges only once. That
// suffices because d never exceeds the two minutes after which the alert MusterServiceDown fires.
func (w *week) pass(d time.Duration) (v verdict.Result) {
	w.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(weekStep)
		for _, name := range w.names {
			integration.Lookup(w.T, w.balancer, name+".service.consul.")
		}
		v = verdictAt(w.T, w.balancer)
		switch {
		case v.Level != verdict.Error:
			w.failingSince = time.Time{}
		case w.failingSince.IsZero():
			w.failingSince = time.Now()
		case time.Since(w.failingSince) > maxErrorTime:
			w.Fatalf("a lasting error: %+v", v)
		}
		if strings.Contains(fmt.Sprint(v), "check-flaps") {
			w.Fatalf("restarts count as flapping: %+v", v)
		}
	}
	if gauge := criticalGauges.FindString(integration.AwaitResponse(w.T, w.Leader(), "GET "+prometheusPath, http.StatusOK, "")); gauge != "" {
		w.Fatalf("a critical alert would fire: %s", gauge)
	}
	return v
}

// settle waits long enough for the doctor to examine the cluster again, and then checks the level
// of the verdict.
func (w *week) settle(want verdict.Level) {
	w.Helper()
	if v := w.pass(50 * time.Second); v.Level != want {
		w.Fatalf("got %+v, want %s", v, want)
	}
}

func (w *week) start(host *agenttest.Agent, service, id, tag string) {
	host.Put(w, integration.RegisterPath, fmt.Sprintf(`{"Name": %q, "ID": %q, "Tags": [%q], "Check": {"TTL": "24h"}}`, service, id, tag))
	host.Put(w, "/v1/agent/check/pass/service:"+id, "")
}

// closePort fails a check, as the agent does when it notices that a process has stopped listening.
func (w *week) closePort(host *agenttest.Agent, id string) {
	host.Put(w, "/v1/agent/check/fail/service:"+id+"?note=connection+refused", "")
}

func (w *week) stop(host *agenttest.Agent, id string) {
	w.closePort(host, id)
	time.Sleep(weekStep) // it finishes its requests
	host.Put(w, "/v1/agent/service/deregister/"+id, "")
}

func (w *week) rules(service, rules string) {
	w.balancer.Put(w, "/v1/traffic/"+service, `{"Weights": [`+rules+`]}`)
}

func (w *week) remove(path string) {
	integration.AwaitResponse(w.T, w.balancer, "DELETE "+path, http.StatusOK, "")
}

func TestWeekWithoutFaults(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 4, agenttest.HCL(`encrypt = "b2xkIGV4YW1wbGUga2V5IQ=="`))
		w := &week{T: t, Cluster: c, balancer: c.Clients[0], names: []string{"web", "canary.web", "blue.shop", "green.shop", "preview", "wiki", "report"}}
		a, b, old := c.Clients[1], c.Clients[2], c.Clients[3]
		w.start(a, "web", "web-a", "stable")
		w.start(b, "web", "web-b", "stable")
		w.start(a, "shop", "shop-blue", "blue")
		w.start(a, "preview", "preview", "v1")
		w.start(old, "wiki", "wiki", "v1")
		w.settle(verdict.OK)

		t.Log("Monday: restarts, and a rolling deployment")
		for range 4 {
			w.closePort(a, "web-a")
			w.pass(4 * time.Second)
			a.Put(t, "/v1/agent/check/pass/service:web-a", "")
			w.pass(20 * time.Second)
		}
		for id, host := range map[string]*agenttest.Agent{"web-a": a, "web-b": b} {
			w.start(host, "web", id+"2", "stable")
			w.stop(host, id)
			w.pass(weekStep)
		}
		w.settle(verdict.OK)

		t.Log("Tuesday: a canary")
		w.rules("web", `{"Tag": "canary", "Percent": 5}`)
		w.start(b, "web", "web-canary", "canary")
		w.settle(verdict.OK)
		w.rules("web", `{"Tag": "canary", "Weight": 0}`)
		w.stop(b, "web-canary")
		w.settle(verdict.OK)

		t.Log("Wednesday: blue/green")
		w.start(b, "shop", "shop-green", "green")
		w.rules("shop", `{"Tag": "blue", "Weight": 0}`)
		w.settle(verdict.Planned)
		w.stop(a, "shop-blue")
		w.settle(verdict.OK)

		t.Log("Thursday: a service is scaled to zero for the night, and a batch job runs")
		w.stop(a, "preview")
		w.settle(verdict.Warning)
		w.pass(2 * time.Minute)
		w.rules("preview", `{"Weight": 0}`)
		w.settle(verdict.OK)
		for range 3 {
			w.start(b, "report", "report", "v1")
			w.pass(10 * time.Second)
			w.stop(b, "report")
			w.pass(20 * time.Second)
		}
		w.rules("report", `{"Weight": 0}`)
		w.remove("/v1/traffic/preview")
		w.start(a, "preview", "preview", "v2")
		w.settle(verdict.OK)

		t.Log("Friday: a host is retired with its service")
		if err := old.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		stopAgents(t, old)
		w.settle(verdict.Warning)
		w.balancer.Put(t, "/v1/agent/force-leave/"+old.Name+"?prune", "")
		w.rules("wiki", `{"Weight": 0}`)
		w.settle(verdict.OK)

		t.Log("Saturday: a drained host reboots, and the servers restart")
		w.start(b, "preview", "preview", "v2")
		w.balancer.Put(t, "/v1/drains", fmt.Sprintf(`{"Node": %q}`, a.Name))
		w.settle(verdict.Planned)
		if err := a.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		stopAgents(t, a)
		w.settle(verdict.Planned)
		a.Rerun()
		w.pass(10 * time.Second)
		w.remove("/v1/drains?node=" + a.Name)
		for _, server := range c.Servers {
			server.Restart()
			w.pass(30 * time.Second)
		}
		w.settle(verdict.OK)

		t.Log("Sunday: the gossip key is rotated")
		const oldKey, newKey = `{"Key": "b2xkIGV4YW1wbGUga2V5IQ=="}`, `{"Key": "bmV3IGV4YW1wbGUga2V5IQ=="}`
		for _, step := range [][2]string{{http.MethodPost, newKey}, {http.MethodPut, newKey}, {http.MethodDelete, oldKey}} {
			if status, body, err := w.Leader().Do(t.Context(), step[0], "/v1/operator/keyring", strings.NewReader(step[1])); status != http.StatusOK {
				t.Fatal(step[0], body, err)
			}
			w.pass(weekStep)
		}
		w.settle(verdict.OK)
	})
}

package discovery_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// A drain must appear as a maintenance check to clients that read health checks, and must not
// trigger anything else that reacts to checks.
func TestDrainCheck(t *testing.T) { agenttest.Virtual(t, testDrainCheck) }

func testDrainCheck(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1)
	a := c.Clients[0]
	client, err := api.NewClient(&api.Config{Address: a.HTTP, HttpClient: a.Client()})
	if err != nil {
		t.Fatal(err)
	}
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-1", "Check": {"TTL": "1h", "Status": "passing"}}`)
	a.Put(t, "/v1/agent/check/register", `{"Name": "mirror", "AliasNode": "`+a.Name+`", "AliasService": "web-1"}`)
	integration.ExpectBody(t, a, "/v1/health/state/passing", "mirror")
	session, _, err := client.Session().Create(&api.SessionEntry{ServiceChecks: []api.ServiceCheck{{ID: "service:web-1"}}}, nil)
	if err != nil {
		t.Fatal(err)
	}

	type read func(*api.QueryOptions) (api.HealthChecks, *api.QueryMeta, error)
	h := client.Health()
	reads := map[string]read{
		"node":     func(o *api.QueryOptions) (api.HealthChecks, *api.QueryMeta, error) { return h.Node(a.Name, o) },
		"checks":   func(o *api.QueryOptions) (api.HealthChecks, *api.QueryMeta, error) { return h.Checks("web", o) },
		"any":      func(o *api.QueryOptions) (api.HealthChecks, *api.QueryMeta, error) { return h.State("any", o) },
		"critical": func(o *api.QueryOptions) (api.HealthChecks, *api.QueryMeta, error) { return h.State("critical", o) },
		"service": func(o *api.QueryOptions) (all api.HealthChecks, _ *api.QueryMeta, _ error) {
			entries, meta, err := h.Service("web", "", false, o)
			for _, e := range entries {
				all = append(all, e.Checks...)
			}
			return all, meta, err
		},
	}
	indexes := map[string]uint64{}
	// expect waits until every kind of read shows the wanted drain checks. It also requires each
	// change to raise the index, because a blocking query depends on that.
	expect := func(want ...string) {
		t.Helper()
		for name, read := range reads {
			agenttest.Eventually(t, name, func() error {
				checks, meta, err := read(nil)
				var got []string
				for _, check := range checks {
					if id, ok := strings.CutPrefix(check.CheckID, api.ServiceMaintPrefix); ok && check.Status == api.HealthCritical {
						got = append(got, id+" "+check.Type)
					}
				}
				if err != nil || !slices.Equal(got, want) || meta.LastIndex <= indexes[name] {
					return fmt.Errorf("got %v, %+v, %v; want %v after index %d", got, meta, err, want, indexes[name])
				}
				indexes[name] = meta.LastIndex
				return nil
			})
		}
	}
	expect()
	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Weight": 0}]}`)
	expect("web-1 drain")
	integration.ExpectBody(t, a, "/v1/health/summary", `"Drained":1`)
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-2"}`)
	expect("web-1 drain", "web-2 drain")
	a.Put(t, "/v1/agent/service/maintenance/web-2?enable=true", "")
	expect("web-1 drain", "web-2 maintenance")

	integration.ExpectBody(t, a, "/v1/health/state/passing", "mirror")
	if found, _, err := client.Session().Info(session, nil); found == nil {
		t.Errorf("the drain ended a session: %v", err)
	}
	a.Put(t, "/v1/traffic/web", `{}`)
	expect("web-2 maintenance")
}

func TestDiagnosisChangesNoAnswer(t *testing.T) { agenttest.Virtual(t, testDiagnosisChangesNoAnswer) }

func testDiagnosisChangesNoAnswer(t *testing.T) {
	for _, a := range agenttest.StartCluster(t, 1, 1).Agents() {
		name := "web-" + a.Name
		a.Put(t, "/v1/agent/service/register", `{"Name": "`+name+`", "Port": 1, "Check": {"TTL": "1h"}}`)
		a.Put(t, "/v1/traffic/"+name, `{"MinHealthyPercent": 50}`)
		if status, body, err := a.Do(t.Context(), http.MethodPost, "/v1/query", strings.NewReader(`{"Name": "`+name+`", "Service": {"Service": "`+name+`"}}`)); status != http.StatusOK {
			t.Fatal(status, body, err)
		}
		sources := []string{name + ".service.consul.", "/v1/health/service/" + name + "?passing"}
		for _, path := range []string{"/v1/catalog/why/%s", "/v1/agent/why/service/%s", "/v1/agent/why/dns/%s.weighted.consul?type=SRV", "/v1/agent/why/dns/%s.query.consul", "/v1/query/%s/execute"} {
			integration.ExpectWeights(t, a, integration.PortWeights{1: 1}, sources...)
			integration.ExpectBody(t, a, fmt.Sprintf(path, name), name)
		}
		integration.ExpectWeights(t, a, integration.PortWeights{1: 1}, sources...)
	}
}

// A client agent applies zone preference for its own zone.
func TestZonePreference(t *testing.T) { agenttest.Virtual(t, testZonePreference) }

func testZonePreference(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 0)
	a := c.AddClient("in-b", agenttest.HCL(`locality { region = "r" zone = "b" }`))
	register := func(port int, zone string) {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "n%d", "Address": "10.0.0.%[1]d", "Locality": {"Region": "r", "Zone": %q},
			"Service": {"Service": "web", "Port": %[1]d}}`, port, zone))
	}
	register(1, "a")
	register(2, "b")
	a.Put(t, "/v1/traffic/web", `{"PreferZone": true}`)
	both := integration.PortWeights{1: 1, 2: 1}
	integration.ExpectWeights(t, a, integration.PortWeights{2: 1}, "web.service.consul.", "/v1/health/service/web?pick=9")
	integration.ExpectWeights(t, a, integration.PortWeights{1: 1}, "/v1/health/service/web?pick=9&filter=Service.Port==1")
	integration.ExpectWeights(t, a, both, "/v1/health/service/web?passing")
	integration.ExpectWeights(t, c.Servers[0], both, "web.service.consul.")
	integration.ExpectBody(t, a, "/v1/catalog/why/web", "Zone b keeps 100% of this agent")
	integration.ExpectBody(t, a, "/v1/agent/why/dns/web.service.consul", "to its zone a")

	register(3, "a")
	a.Put(t, "/v1/traffic/web", `{"PreferZone": true, "MaxOverloadPercent": 20}`)
	integration.ExpectWeights(t, a, integration.PortWeights{1: 8160, 2: 65280, 3: 8160}, "web.service.consul.")
	integration.ExpectBody(t, a, "/v1/catalog/why/web", "Zone b keeps 80% of this agent")
	register(3, "")
	integration.ExpectWeights(t, a, integration.PortWeights{1: 1, 2: 1, 3: 1}, "web.service.consul.")
	integration.ExpectBody(t, a, "/v1/catalog/why/web", "Zone preference is off: web on n3 has no zone")
}

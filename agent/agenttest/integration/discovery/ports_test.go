package discovery_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestEveryRegistrationAcceptsNamedPorts(t *testing.T) {
	const ports = `"Ports": [{"Name": "grpc", "Port": 90}, {"Name": "http", "Port": 80, "Default": true}]`
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t, agenttest.OnDisk(t.TempDir()), agenttest.HCL(
			`service { name = "file" ports = [{ name = "grpc", port = 90 }, { name = "http", port = 80, default = true }] }`))
		requests := []string{
			`PUT /v1/agent/service/register {"Name": "agent", ` + ports + `}`,
			`PUT /v1/catalog/register {"Node": "far", "Address": "192.0.2.1", "Service": {"Service": "catalog", ` + ports + `}}`,
			`PUT /v1/txn [{"Service": {"Verb": "set", "Node": "far", "Service": {"ID": "txn", "Service": "txn", ` + ports + `}}}]`,
		}
		for _, request := range requests {
			integration.AwaitResponse(t, a, request, http.StatusOK, "")
			parts := strings.SplitN(strings.Replace(request, `"grpc"`, `"HTTP"`, 1), " ", 3)
			if status, body, err := a.Do(t.Context(), parts[0], parts[1], strings.NewReader(parts[2])); status == http.StatusOK || !strings.Contains(body, "repeats the name") {
				t.Errorf("%s with a repeated name returns %d %s, %v", parts[1], status, body, err)
			}
		}
		a.Restart()
		for _, service := range []string{"file", "agent", "catalog", "txn"} {
			integration.ExpectWeights(t, a, integration.PortWeights{80: 1}, service+".service.consul.")
			integration.ExpectWeights(t, a, integration.PortWeights{90: 1}, service+".service.grpc.port.consul.")
			integration.ExpectBody(t, a, "/v1/health/service/"+service+"?filter="+url.QueryEscape(`Service.Ports.Name == "grpc"`), `"Port":90`)
			integration.ExpectBody(t, a, "/v1/catalog/service/"+service, `"ServicePorts"`)
			integration.ExpectBody(t, a, "/v1/shares/"+service+"?port=grpc", `"Port":90`)
		}
		if body := integration.AwaitResponse(t, a, "GET /v1/health/service/txn?filter="+url.QueryEscape(`Service.Ports.Name == "admin"`), http.StatusOK, ""); strings.Contains(body, "txn") {
			t.Errorf("a filter for another port returns %s", body)
		}
	})
}

func TestDNSExplainsMissingPortsAndFamilies(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t)
		a.Put(t, "/v1/agent/service/register", `{"Name": "db", "ID": "active", "Address": "192.0.2.1", "Port": 80}`)
		a.Put(t, "/v1/agent/service/register", `{"Name": "db", "ID": "standby", "Address": "2001:db8::2", "Ports": [{"Name": "admin", "Port": 80, "Default": true}]}`)
		a.Put(t, "/v1/traffic/db", `{"Weights": [{"ServiceID": "active", "Percent": 100}]}`)
		integration.AwaitResponse(t, a, `POST /v1/query {"Name": "db", "Service": {"Service": "db"}}`, http.StatusOK, "")
		for query, want := range map[string]string{
			"db.service.grpc.port.consul":           `no available instance has a port named \"grpc\"`,
			"db.service.admin.port.consul?type=SRV": `no active instance has a port named \"admin\", and standbys get no traffic`,
			"db.service.admin.port.consul":          "it is a standby, and no active instance has that port",
			"db.query.admin.port.consul":            `it has no port named \"admin\"`,
			"db.service.consul?type=AAAA":           "no active instance has an address for AAAA records",
			"db.query.consul?type=AAAA":             "the percentages of other instances add up to 100",
		} {
			integration.ExpectBody(t, a, "/v1/agent/why/dns/"+query, want)
		}
	})
}

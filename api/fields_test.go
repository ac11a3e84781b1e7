package api

import (
	"encoding/json"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

func TestServiceRegistrationIsComplete(t *testing.T) {
	type request struct {
		catalog.Service
		Proxy   json.RawMessage
		Connect connect
		Token   string
	}
	fieldtest.RoundTrip(t, func(r check.Registration) check.Registration {
		return viaJSON[serviceRegistration](t, request{r.Service, r.Service.Proxy, connect{r.Service.Native}, r.Token}).registration()
	}, "Service.Node", "Service.CreateIndex", "Service.ModifyIndex", "Checks") // see TestEmbeddedCheckIsComplete
}

func TestEmbeddedCheckIsComplete(t *testing.T) {
	type embedded struct {
		check.Definition
		CheckID string
	}
	fieldtest.RoundTrip(t, func(d check.Definition) check.Definition {
		return viaJSON[serviceRegistration](t, map[string][]embedded{"Checks": {{d, d.ID}}}).registration().Checks[0]
	}, "ServiceID", "Token") // those of the service apply
}

func TestCheckRegistrationIsComplete(t *testing.T) {
	fieldtest.RoundTrip(t, func(d check.Definition) check.Definition {
		return viaJSON[checkRegistration](t, d).definition()
	})
}

// Clients send responses back as catalog registrations and in transactions, so these tests cover both directions.
func TestCatalogServiceIsComplete(t *testing.T) {
	fieldtest.RoundTrip(t, func(s catalog.Service) catalog.Service {
		return *viaJSON[serviceBody](t, newNodeService(&s)).service()
	}, "Node", "CreateIndex", "ModifyIndex")
}

func TestCatalogCheckIsComplete(t *testing.T) {
	fieldtest.RoundTrip(t, func(c health.Check) health.Check {
		return viaJSON[checkBody](t, newHealthCheck(&c)).check()
	}, "CreateIndex", "ModifyIndex")
}

func TestAgentServiceIsComplete(t *testing.T) {
	fieldtest.RoundTrip(t, func(s catalog.Service) catalog.Service {
		return *viaJSON[serviceBody](t, newAgentService(&s, "dc1")).service()
	}, "Node", "CreateIndex", "ModifyIndex")
}

func TestCatalogInstanceIsComplete(t *testing.T) {
	fieldtest.OneWay(t, func(s catalog.Service) *instance {
		return viaJSON[instance](t, newInstance(&catalog.Instance{Node: &catalog.Node{Name: s.Node}, Service: &s}, "dc1"))
	})
}

// viaJSON encodes a value and decodes it as a T.
func viaJSON[T any](t *testing.T, value any) *T {
	t.Helper()
	var decoded T
	text, err := json.Marshal(value)
	if err == nil {
		err = json.Unmarshal(text, &decoded)
	}
	if err != nil {
		t.Fatalf("cannot convert %s to %T: %v", text, decoded, err)
	}
	return &decoded
}

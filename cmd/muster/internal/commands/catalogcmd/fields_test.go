package catalogcmd

import (
	"cmp"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
)

func TestServiceRequestIsComplete(t *testing.T) {
	type body struct {
		catalog.Service
		Proxy   map[string]any
		Connect struct{ Native bool }
	}
	fieldtest.RoundTrip(t, func(r check.Registration) check.Registration {
		request, err := newRegistration(r)
		if err != nil {
			t.Fatal(err)
		}
		got := viaJSON[body](t, request)
		got.Native = got.Connect.Native
		if got.Proxy != nil {
			got.Proxy["Mode"] = cmp.Or(got.Proxy["Mode"], "") // the agent's default
			got.Service.Proxy = *viaJSON[json.RawMessage](t, got.Proxy)
		}
		return check.Registration{Service: got.Service, Token: request.token}
	}, "Service.Node", "Service.CreateIndex", "Service.ModifyIndex", "Checks") // see TestCheckRequestIsComplete
}

func TestCheckRequestIsComplete(t *testing.T) {
	type body struct {
		check.Definition
		CheckID string
	}
	fieldtest.RoundTrip(t, func(d check.Definition) check.Definition {
		got := viaJSON[body](t, newServiceCheck(d))
		got.ID = got.CheckID
		return got.Definition
	}, "ServiceID", "Token") // a service's check takes these two fields from the service
}

func TestProxyKeysWithUnderscores(t *testing.T) {
	const file = `{"destination_service_name":"db","upstreams":[{"local_bind_port":9191}],"config":{"bind_port":1}}`
	request, err := newRegistration(check.Registration{Service: catalog.Service{Proxy: []byte(file)}})
	if err != nil {
		t.Fatal(err)
	}
	if p := request.Proxy; p.DestinationServiceName != "db" || p.Upstreams[0].LocalBindPort != 9191 || p.Config["bind_port"] == nil {
		t.Errorf("got %+v, want every value of %s", p, file)
	}
}

// viaJSON encodes a value and decodes it as a T.
func viaJSON[T any](t *testing.T, value any) *T {
	t.Helper()
	var decoded T
	text, err := json.Marshal(value)
	if err == nil {
		err = jsonv2.Unmarshal(text, &decoded, jsonv2.WithUnmarshalers(jsonv2.UnmarshalFunc(parseDuration)))
	}
	if err != nil {
		t.Fatalf("cannot convert %s to %T: %v", text, decoded, err)
	}
	return &decoded
}

func parseDuration(text []byte, d *time.Duration) (err error) {
	*d, err = time.ParseDuration(strings.Trim(string(text), `"`))
	return err
}

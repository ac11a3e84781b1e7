package client_test

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	consul "github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/api/client"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func expect(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("got the error %v, want %v", got, want)
	}
}

// oddName needs escaping in paths and queries.
const oddName = "a/../b?cas=1#%2F &"

func TestTrafficPolicyCheckAndSet(t *testing.T) {
	c, ctx := must(client.New(nil)), t.Context()
	outdated, attempts := must(c.TrafficPolicy(ctx, oddName)), 0
	outdated.WeightMeta = new("weight")
	expect(t, c.UpdateTrafficPolicy(ctx, oddName, func(p *client.TrafficPolicy) error {
		if attempts++; attempts == 1 {
			expect(t, c.SetTrafficPolicy(ctx, outdated), nil)
		}
		p.MinHealthyPercent = 50
		return nil
	}), nil)
	expect(t, c.SetTrafficPolicy(ctx, outdated), client.ErrConflict)
	if p := must(c.TrafficPolicies(ctx))[0]; attempts != 2 || p.Service != oddName || p.MinHealthyPercent != 50 || *p.WeightMeta != "weight" {
		t.Errorf("got %+v after %d attempts", p, attempts)
	}
	preview := must(c.PreviewTraffic(ctx, oddName, client.TrafficEdit{Policy: &client.TrafficPolicy{WeightMeta: new("")}}))
	expect(t, c.SetTrafficPolicy(ctx, preview.Policy), nil)
	if p := must(c.TrafficPolicy(ctx, oddName)); p.WeightMeta != nil {
		t.Errorf("the previewed policy has kept the key %q", *p.WeightMeta)
	}
	expect(t, c.DeleteTrafficPolicy(ctx, oddName), nil)
}

func TestFormerHolderCannotWrite(t *testing.T) {
	c, ctx := must(client.New(nil)), t.Context()
	session := func() string {
		id, _, err := c.Consul().Session().CreateNoChecks(nil, nil)
		return must(id, err)
	}
	first := must(c.Acquire(ctx, oddName, session(), nil))
	_, err := c.Acquire(ctx, oddName, session(), nil)
	expect(t, err, client.ErrLocked)
	expect(t, c.Release(ctx, first), nil)
	second := must(c.Acquire(ctx, oddName, session(), nil))
	expect(t, c.PutFenced(ctx, second, "dir/key", []byte("second")), nil)
	expect(t, c.PutFenced(ctx, first, "dir/key", nil), client.ErrLockLost)
	expect(t, c.DeleteFenced(ctx, first, "dir/key"), client.ErrLockLost)
	expect(t, c.Release(ctx, first), client.ErrLockLost)
	if pair, _, err := c.Consul().KV().Get("dir/key", nil); pair == nil || string(pair.Value) != "second" || second.Fence <= first.Fence {
		t.Errorf("got %+v, %v with the locks %v and %v", pair, err, first, second)
	}
	expect(t, c.DeleteFenced(ctx, second, "dir/key"), nil)
	expect(t, c.Release(ctx, second), nil)
	third := must(c.Acquire(ctx, oddName, second.Session, nil))
	expect(t, c.Release(ctx, second), client.ErrLockLost)
	expect(t, c.Release(ctx, third), nil)
}

func TestConnectionSettings(t *testing.T) {
	echo := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, _, _ := r.BasicAuth()
		w.Header().Set("Location", "/elsewhere")
		http.Error(w, fmt.Sprintln(r.URL, r.Header.Get("X-Consul-Token"), user), http.StatusFound)
	})
	dir := must(os.MkdirTemp("", "")) // t.TempDir can be too long for a socket path
	defer os.RemoveAll(dir)
	socket, ca, token := filepath.Join(dir, "s"), filepath.Join(dir, "ca"), filepath.Join(dir, "token")
	secure, local := httptest.NewTLSServer(echo), &httptest.Server{Listener: must(net.Listen("unix", socket)), Config: &http.Server{Handler: echo}}
	defer secure.Close()
	local.Start()
	defer local.Close()
	expect(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}), 0o600), nil)
	expect(t, os.WriteFile(token, []byte("from-file\n"), 0o600), nil)
	t.Setenv("CONSUL_HTTP_ADDR", secure.URL+"/prefix")
	t.Setenv("CONSUL_CACERT", ca)
	t.Setenv("CONSUL_HTTP_TOKEN_FILE", token)
	t.Setenv("CONSUL_HTTP_AUTH", "user:password")
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for want, config := range map[string]*consul.Config{
		"/prefix/v1/shares/web?stale=&tag=a from-file user": nil,
		"/v1/shares/web?dc=dc2&stale=&tag=a own":            {Address: "unix://" + socket, Token: "own", Datacenter: "dc2"},
	} {
		c := must(client.New(config)).Stale()
		_, err := c.Shares(t.Context(), "web", "a")
		expect(t, err, consul.StatusError{Code: http.StatusFound, Body: want})
		_, err = c.Doctor(canceled)
		expect(t, err, context.Canceled)
	}
}

func TestResponsesHaveNoUnknownFields(t *testing.T) {
	a := agenttest.Start(t)
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "Check": {"TTL": "1h", "DeregisterCriticalServiceAfter": "1h"}}`)
	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Percent": 5}], "MinHealthyPercent": 50, "PreferZone": true, "WeightMeta": "a", "WeightTag": "b"}`)
	for request, into := range map[string]any{
		"POST /v1/traffic-preview/web": new(client.TrafficPreview),
		"GET /v1/catalog/why/web":      new(client.Explanation),
		"GET /v1/operator/doctor":      new(client.Diagnosis),
	} {
		method, path, _ := strings.Cut(request, " ")
		_, text, err := a.Do(t.Context(), method, path, strings.NewReader("{}"))
		decoder := json.NewDecoder(strings.NewReader(must(text, err)))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(into); err != nil {
			t.Errorf("%s: %v in %s", request, err, text)
		}
	}
}

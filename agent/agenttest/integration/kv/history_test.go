package kv_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestHistoryNamesTheWritersToken(t *testing.T) {
	agenttest.Virtual(t, testHistoryNamesTheWritersToken)
}

func testHistoryNamesTheWritersToken(t *testing.T) {
	const root, accessor, secret = "11111111-2222-4333-8444-000000000001", "11111111-2222-4333-8444-000000000002", "11111111-2222-4333-8444-000000000003"
	c := agenttest.StartCluster(t, 1, 1, agenttest.Token(root), agenttest.HCL(fmt.Sprintf(
		`acl { enabled = true default_policy = "deny" tokens { initial_management = %q agent = %[1]q } }`, root)))
	client := c.Clients[0]
	rules := `key "a" { policy = "write" } node "n" { policy = "write" } service "web" { policy = "write" }`
	client.Put(t, "/v1/acl/policy", fmt.Sprintf(`{"Name": "app", "Rules": %q}`, rules))
	client.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q, "SecretID": %q, "Policies": [{"Name": "app"}]}`, accessor, secret))
	client.Put(t, "/v1/kv/a?token="+secret, "b")
	for _, status := range []string{"passing", "critical"} {
		client.Put(t, "/v1/catalog/register?token="+secret, `{"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "web"},
			"Check": {"Name": "c", "ServiceID": "web", "Status": "`+status+`"}}`)
	}
	for _, path := range []string{"/v1/kv/a?history&token=", "/v1/catalog/why/web?token="} {
		for _, reader := range []string{root, secret, root} { // hiding must not change a shared result
			status, body, err := client.Do(t.Context(), http.MethodGet, path+reader, nil)
			if status != http.StatusOK || strings.Contains(body, secret) || strings.Contains(body, accessor) != (reader == root) {
				t.Errorf("%s%s: %d %s, %v", path, reader, status, body, err)
			}
		}
	}
}

// askAs sends a GET request to an agent, and returns the response's status, body and index.
func askAs(t testing.TB, a *agenttest.Agent, path string) (int, string, string) {
	t.Helper()
	response, err := a.Client().Get(a.URL(path))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(body), response.Header.Get("X-Consul-Index")
}

// TestThePast writes and deletes a key, and reads its earlier versions by index and by time.
func TestThePast(t *testing.T) { agenttest.Virtual(t, testThePast) }

func testThePast(t *testing.T) {
	c := agenttest.StartCluster(t, 2, 1)
	leader, other, client := c.Leader(), c.Followers()[0], c.Agents()[2]
	leader.Put(t, "/v1/kv/app/a", "one")
	_, _, first := askAs(t, leader, "/v1/kv/app/a")
	between := time.Now().Add(2 * time.Millisecond)
	for !time.Now().After(between.Add(2 * time.Millisecond)) {
		askAs(t, leader, "/v1/kv/app/a") // lets time pass, because times have only millisecond precision
	}
	leader.Put(t, "/v1/kv/app/a", "two")
	leader.Put(t, "/v1/catalog/register", `{"Node":"m1","Address":"10.0.0.1","Service":{"Service":"web"}}`)
	if status, body, err := leader.Do(context.Background(), http.MethodDelete, "/v1/kv/app/a", nil); err != nil || status != http.StatusOK {
		t.Fatal(status, body, err)
	}
	for _, a := range []*agenttest.Agent{leader, other, client} {
		for _, ask := range []struct {
			path   string
			status int
			body   string
		}{
			{"/v1/kv/app/a?raw", 404, ""},
			{"/v1/kv/app/a?raw&at=" + first, 200, "one"},
			{"/v1/kv/app/a?raw&at=" + between.UTC().Format("2006-01-02T15:04:05.000Z"), 200, "one"},
			{"/v1/kv/app/?keys&at=" + first, 200, `"app/a"`},
			{"/v1/health/service/web?at=" + first, 200, "[]"},
			{"/v1/kv/app/a?at=999999", 400, "index 999999 is in the future"},
			{"/v1/kv/app/a?at=2099-01-01T00:00:00Z", 400, "is in the future"},
			{"/v1/kv/app/a?at=yesterday", 400, `Invalid at "yesterday"`},
			{"/v1/kv/app/a?at=3&index=4", 400, "cannot be combined with index"},
			{"/v1/catalog/nodes?at=3&consistent", 400, "cannot be combined with consistent"},
		} {
			if status, body, index := askAs(t, a, ask.path); status != ask.status || !strings.Contains(body, ask.body) || strings.HasSuffix(ask.path, "at="+first) && index != first {
				t.Errorf("%s at %s: got %d %s of index %s, want %d %s", ask.path, a.Name, status, body, index, ask.status, ask.body)
			}
		}
	}
	ops := func(a *agenttest.Agent) (out []string) {
		var changes []struct {
			Op    string
			Value []byte
			By    struct{ Endpoint string }
		}
		_, body, _ := askAs(t, a, "/v1/kv/app/a?history")
		if err := json.Unmarshal([]byte(body), &changes); err != nil {
			t.Fatal(err, body)
		}
		for _, change := range changes {
			out = append(out, change.Op+" "+string(change.Value)+" "+change.By.Endpoint)
		}
		return out
	}
	if got, want := ops(client), []string{"delete  DELETE /v1/kv/", "set two PUT /v1/kv/", "set one PUT /v1/kv/"}; !slices.Equal(got, want) {
		t.Errorf("the history is %q, want %q", got, want)
	}
	if status, body, err := client.Do(context.Background(), http.MethodDelete, "/v1/kv/app/a?purge", nil); err != nil || status != http.StatusOK {
		t.Fatal(status, body, err)
	}
	for _, a := range []*agenttest.Agent{leader, other, client} {
		if got, want := ops(a), []string{"delete  DELETE /v1/kv/", "set  PUT /v1/kv/", "set  PUT /v1/kv/"}; !slices.Equal(got, want) {
			t.Errorf("after the purge, %s says %q, want %q", a.Name, got, want)
		}
		if _, body, _ := askAs(t, a, "/v1/kv/app/a?raw&at="+first); strings.Contains(body, "one") {
			t.Errorf("%s still has a value that was purged", a.Name)
		}
	}
}

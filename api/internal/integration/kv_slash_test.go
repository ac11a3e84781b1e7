package integration_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

const rootToken = "5e1f0c1a-7b52-4c0e-9d3a-2f6b8a4c7e10"

// startAgent starts a server with default-deny ACLs, whose test client uses rootToken.
func startAgent(t *testing.T, options ...agenttest.Option) *agenttest.Agent {
	t.Helper()
	return agenttest.Start(t, append(options, agenttest.Token(rootToken), agenttest.HCL(fmt.Sprintf(
		`acl { enabled = true default_policy = "deny" tokens { initial_management = %q agent = %[1]q } }`, rootToken)))...)
}

// open sends a request, given as "METHOD path", and returns as soon as the header has arrived.
func open(t *testing.T, a *agenttest.Agent, token, request, body string) *http.Response {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, a.URL(path), strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("X-Consul-Token", token)
	response, err := (&http.Client{Timeout: time.Minute}).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = response.Body.Close() })
	return response
}

func readAll(t *testing.T, response *http.Response) string {
	t.Helper()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

// nextEvent returns the data of the next event of a change stream.
func nextEvent(t *testing.T, stream *bufio.Reader) string {
	t.Helper()
	for {
		line, err := stream.ReadString('\n')
		if err != nil {
			t.Fatal(line, err)
		}
		if data, ok := strings.CutPrefix(line, "data: "); ok {
			return data
		}
	}
}

func TestLeadingSlashReads(t *testing.T) {
	t.Parallel()
	a := startAgent(t, agenttest.HCL(`http_config { block_endpoints = ["/v1/kv/blocked"] }`))
	a.Put(t, "/v1/txn", `[{"KV": {"Verb": "set", "Key": "blocked"}}]`)
	for _, key := range []string{"app/a", "both", "/both"} {
		a.Put(t, "/v1/kv/"+key, "="+key)
	}
	const plain, slashed = "00000000-0000-4000-8000-000000000001", "00000000-0000-4000-8000-000000000002"
	for token, prefix := range map[string]string{plain: "app/", slashed: "/"} {
		a.Put(t, "/v1/acl/policy", fmt.Sprintf(`{"Name": "p%s", "Rules": "key_prefix \"%s\" { policy = \"read\" }"}`, token, prefix))
		a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"SecretID": %q, "Policies": [{"Name": "p%[1]s"}]}`, token))
	}
	for _, c := range []struct {
		token, path string
		status      int
		want        string
	}{
		{rootToken, "kv//app/a?raw", 200, "=app/a"},
		{rootToken, "kv//both?raw", 200, "=/both"},
		{rootToken, "kv//app?recurse", 200, `"app/a"`},
		{rootToken, "kv//app/?keys", 200, `"app/a"`},
		{rootToken, "kv//app/a?history", 200, `"set"`},
		{rootToken, "kv//none", 404, ""},
		{rootToken, "kv//blocked", 404, ""},
		{plain, "kv//app/a?raw", 200, "=app/a"},
		{plain, "kv//both", 403, "key:read"},
		{plain, "watch?key=/app/a", 200, `"Key":"app/a"`},
		{plain, "watch?key=/both", 403, "key:read"},
		{slashed, "kv//app/a", 404, ""},
		{slashed, "kv//app?recurse", 404, ""},
		{slashed, "watch?key=/app/a", 200, `"Value":null}`},
		{slashed, "watch?prefix=/app", 200, `"Value":null}`},
		{rootToken, "watch?key=/both", 200, `"Key":"/both"`},
	} {
		response := open(t, a, c.token, "GET /v1/"+c.path, "")
		var got string
		if response.Header.Get("Content-Type") == "text/event-stream" {
			got = nextEvent(t, bufio.NewReader(response.Body))
		} else {
			got = readAll(t, response)
		}
		if response.StatusCode != c.status || !strings.Contains(got, c.want) {
			t.Errorf("%s with token %s: got %d %s, want %d %s", c.path, c.token, response.StatusCode, got, c.status, c.want)
		}
	}
}

// Blocking queries and streams follow a name as it switches between the two keys.
func TestLeadingSlashWatches(t *testing.T) {
	t.Parallel()
	a := startAgent(t)
	stream := bufio.NewReader(open(t, a, rootToken, "GET /v1/watch?key=/a&prefix=/", "").Body)
	nextEvent(t, stream)
	nextEvent(t, stream)
	for _, step := range []struct{ request, body, value, event string }{
		{"PUT /v1/kv/a", "1", "1", `"Key":"a".*"Deleted":\[\]`},
		{"PUT /v1/kv//a", "2", "2", `"Key":"/a".*"Deleted":\["a"\]`},
		{"PUT /v1/kv/a", "3", "", ""}, // hidden by the literal key
		{"DELETE /v1/kv//a", "", "3", `"Key":"a".*"Mw==".*"Deleted":\["/a"\]`},
		{"DELETE /v1/kv/a", "", "", `"Set":\[\],"Deleted":\["a"\]`},
	} {
		if step.event == "" {
			open(t, a, rootToken, step.request, step.body)
			continue
		}
		index := open(t, a, rootToken, "GET /v1/kv//a", "").Header.Get("X-Consul-Index")
		var blocked sync.WaitGroup
		blocked.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if _, got, err := a.Do(ctx, "GET", "/v1/kv//a?raw&index="+index, nil); err != nil || got != step.value {
				t.Errorf("after %s: got %q, %v, want %q", step.request, got, err, step.value)
			}
		})
		start := time.Now()
		if open(t, a, rootToken, "GET /v1/kv//a?wait=20ms&index="+index, ""); time.Since(start) < 20*time.Millisecond {
			t.Errorf("before %s: the query did not block", step.request)
		}
		open(t, a, rootToken, step.request, step.body)
		blocked.Wait()
		for range 2 {
			if got := nextEvent(t, stream); !regexp.MustCompile(step.event).MatchString(got) {
				t.Errorf("after %s: got event %s, want %s", step.request, got, step.event)
			}
		}
	}
}

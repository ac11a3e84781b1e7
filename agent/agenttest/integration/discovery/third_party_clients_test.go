package discovery_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// TestRequestsOfOtherPrograms replays the known requests of third-party programs that no test runs,
// and checks the parts of the responses on which those programs rely. {NAME} is a placeholder for a
// value from an earlier response.
func TestRequestsOfOtherPrograms(t *testing.T) { agenttest.Virtual(t, testRequestsOfOtherPrograms) }

func testRequestsOfOtherPrograms(t *testing.T) {
	a := agenttest.Start(t)
	// step is one request. want is a regular expression for the response's status and body. The
	// text that its groups match is kept for later requests.
	type step struct{ request, body, want string }
	for _, program := range []struct {
		name  string
		steps []step
	}{
		{"registrator", []step{
			{"GET /v1/status/leader", "", `200 "127\.`},
			{"PUT /v1/agent/service/register", `{"ID": "host:web_1:80", "Name": "web", "Port": 80, "Address": "192.0.2.1", "Tags": ["a"], "Meta": null, "Check": {"TTL": "30s"}}`, `200 $`},
			{"GET /v1/agent/services", "", `200 .*"host:web_1:80"`},
			{"PUT /v1/agent/check/pass/service:host:web_1:80", "", `200 $`},
			{"PUT /v1/agent/service/deregister/host:web_1:80", "", `200 $`},
			{"GET /v1/agent/services", "", `200 \{\}`},
		}},
		{"consul-template", []step{
			{"PUT /v1/catalog/register", `{"Node": "n", "Address": "192.0.2.2", "Service": {"Service": "shop", "Port": 81, "Tags": ["b"]}}`, `200 true`},
			{"GET /v1/agent/self", "", `200 .*"NodeName":`},
			{"GET /v1/health/service/shop?passing=1&stale=&tag=b&wait=60000ms", "", `200 .*"Port":81`},
			{"GET /v1/catalog/services?index=1&stale=&wait=60000ms", "", `200 .*"shop":\["b"\]`},
			{"PUT /v1/kv/app/port", "81", `200 true`},
			{"GET /v1/kv/app?recurse=&stale=&wait=60000ms", "", `200 .*"Key":"app/port","Flags":0,"Value":"ODE="`},
			{"PUT /v1/session/create", `{"Name": "Consul-Template dedup", "Behavior": "delete", "TTL": "15.000000s"}`, `200 .*"ID":"(?P<session>[^"]+)`},
			{"PUT /v1/kv/dedup/lock?acquire={session}&flags=3304740253564472344", "", `200 true`},
			{"PUT /v1/session/renew/{session}", "", `200 .*"TTL":"15`},
			{"PUT /v1/session/destroy/{session}", "", `200 true`},
			{"GET /v1/kv/dedup/lock", "", `404 $`},
		}},
		{"Vault", []step{
			{"GET /v1/agent/self", "", `200 .*"Member":.*"Addr":"127`},
			{"PUT /v1/txn", `[{"KV": {"Verb": "set", "Key": "vault/core/a", "Value": "YQ=="}}, {"KV": {"Verb": "set", "Key": "vault/sys/b", "Value": "Yg=="}}]`, `200 .*"Errors":null`},
			{"GET /v1/kv/vault/?keys=&separator=%2F&consistent=", "", `200 \["vault/core/","vault/sys/"\]`},
			{"PUT /v1/txn", `[{"KV": {"Verb": "get-tree", "Key": "vault/core/"}}]`, `200 .*"Value":"YQ=="`},
			{"PUT /v1/kv/vault/large", strings.Repeat("x", 600<<10), `413 Request body\(614400 bytes\) too large|413 Value exceeds`},
			{"PUT /v1/session/create", `{"Name": "Vault Lock", "TTL": "15s", "LockDelay": "1s"}`, `200 .*"ID":"(?P<lock>[^"]+)`},
			{"PUT /v1/kv/vault/core/lock?acquire={lock}&flags=3304740253564472344", "uuid", `200 true`},
			{"GET /v1/kv/vault/core/lock?consistent=", "", `200 .*"Session":"{lock}"`},
			{"DELETE /v1/kv/vault/core/a", "", `200 true`},
			{"PUT /v1/agent/service/register", `{"ID": "vault:127.0.0.1:8200", "Name": "vault", "Tags": ["standby"], "Port": 8200, "EnableTagOverride": false}`, `200 $`},
			{"PUT /v1/agent/check/register", `{"ID": "vault:127.0.0.1:8200:vault-sealed-check", "Name": "Vault Sealed Status", "ServiceID": "vault:127.0.0.1:8200", "TTL": "5s", "Status": "passing"}`, `200 $`},
			{"PUT /v1/agent/check/update/vault:127.0.0.1:8200:vault-sealed-check", `{"Status": "passing", "Output": "Vault Unsealed"}`, `200 $`},
		}},
	} {
		kept := map[string]string{}
		fill := func(text string) string {
			for name, value := range kept {
				text = strings.ReplaceAll(text, "{"+name+"}", value)
			}
			return text
		}
		for _, step := range program.steps {
			method, path, _ := strings.Cut(fill(step.request), " ")
			status, body, err := a.Do(t.Context(), method, path, strings.NewReader(step.body))
			if err != nil {
				t.Fatal(err)
			}
			answer := fmt.Sprintf("%d %s", status, strings.TrimSpace(body))
			var compact bytes.Buffer
			if json.Compact(&compact, []byte(body)) == nil {
				answer = fmt.Sprintf("%d %s", status, &compact)
			}
			want := regexp.MustCompile("^(" + fill(step.want) + ")")
			found := want.FindStringSubmatch(answer)
			if found == nil {
				t.Fatalf("%s: %s %s is answered by %s, want %s", program.name, method, path, answer, want)
			}
			for i, name := range want.SubexpNames() {
				if name != "" {
					kept[name] = found[i]
				}
			}
		}
	}
}

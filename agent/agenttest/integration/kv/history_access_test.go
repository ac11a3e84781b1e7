package kv_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestNewTokenCannotReadEarlierValues(t *testing.T) {
	const root, team = "11111111-1111-4111-8111-111111111111", "21111111-1111-4111-8111-111111111111"
	a := agenttest.Start(t, agenttest.Token(root), agenttest.HCL(
		`acl { enabled = true, default_policy = "deny", tokens { initial_management = "`+root+`" } }`))
	a.Put(t, "/v1/kv/password", "correct-horse")
	at := time.Now().UTC().Format(time.RFC3339Nano)
	time.Sleep(5 * time.Millisecond) // the history has a resolution of one millisecond
	a.Put(t, "/v1/kv/password", "none")
	a.Put(t, "/v1/acl/policy", `{"Name": "team", "Rules": "key \"password\" { policy = \"read\" }"}`)
	a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"SecretID": %q, "Policies": [{"Name": "team"}]}`, team))
	for token, want := range map[string]int{root: http.StatusOK, team: http.StatusGone} {
		if status, body, err := a.Do(t.Context(), http.MethodGet, "/v1/kv/password?raw&at="+at+"&token="+token, nil); status != want {
			t.Errorf("got %d %s, %v; want %d", status, body, err, want)
		}
	}
}

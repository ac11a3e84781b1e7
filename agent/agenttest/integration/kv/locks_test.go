package kv_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/internal/testenv"
)

// newSession creates a session at an agent, once the cluster knows its node, and returns its
// ID.
func newSession(t *testing.T, a *agenttest.Agent, body string) string {
	t.Helper()
	var created struct{ ID string }
	agenttest.Eventually(t, "a session at "+a.Name, func() error {
		status, text, err := a.Do(t.Context(), http.MethodPut, "/v1/session/create", strings.NewReader(body))
		if err == nil && status != http.StatusOK {
			err = fmt.Errorf("answers %d %s", status, text)
		}
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(text), &created)
	})
	return created.ID
}

// put repeats a PUT request for a lock or session until it succeeds, and returns the response body.
func put(t *testing.T, a *agenttest.Agent, path string) string {
	t.Helper()
	var answer string
	agenttest.Eventually(t, path+" at "+a.Name, func() error {
		status, text, err := a.Do(t.Context(), http.MethodPut, path, http.NoBody)
		if err == nil && status != http.StatusOK {
			err = fmt.Errorf("answers %d %s", status, text)
		}
		answer = text
		return err
	})
	return answer
}

func lastLogIndex(t *testing.T, a *agenttest.Agent) int {
	t.Helper()
	var self struct{ Stats map[string]map[string]string }
	if err := a.GetJSON(t.Context(), "/v1/agent/self", &self); err != nil {
		t.Fatal(err)
	}
	index, err := strconv.Atoi(self.Stats["raft"]["last_log_index"])
	if err != nil {
		t.Fatal(err)
	}
	return index
}

// A held lock and another lock's lock delay must both survive a change of leader. No client may
// acquire either lock early.
func TestLocksOutlastTheirLeader(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testLocksOutlastTheirLeader)
}

func testLocksOutlastTheirLeader(t *testing.T) {
	const delay = 6 * time.Second
	c := agenttest.StartCluster(t, 3, 1)
	client, leader := c.Agents()[3], c.Leader()
	body := fmt.Sprintf(`{"LockDelay": "%v", "TTL": "10m"}`, delay)
	holder, loser, next := newSession(t, client, body), newSession(t, client, body), newSession(t, client, body)
	for _, path := range []string{"/v1/kv/held?acquire=" + holder, "/v1/kv/lost?acquire=" + loser} {
		if got := put(t, client, path); got != "true" {
			t.Fatalf("%s answers %s", path, got)
		}
	}
	before := lastLogIndex(t, leader)
	for range 200 {
		put(t, client, "/v1/session/renew/"+holder)
	}
	if written := lastLogIndex(t, leader) - before; written > 50 { // other leader tasks may write a few entries
		t.Errorf("200 renewals came with %d entries of the log", written)
	}
	began := time.Now()
	put(t, client, "/v1/session/destroy/"+loser)
	if err := leader.Stop(); err != nil {
		t.Fatal(err)
	}
	if got := put(t, client, "/v1/session/renew/"+holder); !strings.Contains(got, holder) {
		t.Errorf("the next leader renews %s", got)
	}
	if got := put(t, client, "/v1/kv/held?acquire="+next); got != "false" {
		t.Errorf("another session takes the lock that is held: %s", got)
	}
	c.Eventually("the lock that was lost is free", func() error {
		if put(t, client, "/v1/kv/lost?acquire="+next) != "true" {
			return fmt.Errorf("it is not")
		}
		return nil
	})
	if took := time.Since(began); took < delay-time.Millisecond {
		t.Errorf("the lock was free after %v, within its delay of %v", took, delay)
	}
}

// A client agent must report a key's current remaining TTL, although renewing the TTL causes no
// change that would wake the agent's blocking queries.
func TestClientAgentsTellHowLongKeysLive(t *testing.T) {
	agenttest.Virtual(t, testClientAgentsTellHowLongKeysLive)
}

func testClientAgentsTellHowLongKeysLive(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1)
	client := c.Agents()[1]
	for _, step := range []struct{ query, least, most string }{
		{"", "", ""}, {"?ttl=1h", "3590", "3600"}, {"?ttl=90m", "5390", "5400"}, {"", "", ""}, {"?ttl=1h", "3590", "3600"},
	} {
		put(t, client, "/v1/kv/a"+step.query)
		for range 2 { // the second response may come from the agent's cache
			response, err := client.Client().Get(client.URL("/v1/kv/a"))
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
			if got := response.Header.Get("X-Muster-TTL"); len(got) != len(step.most) || got < step.least || got > step.most {
				t.Errorf("after a write with %q the key lives for %q seconds, want %q to %q", step.query, got, step.least, step.most)
			}
		}
	}
}

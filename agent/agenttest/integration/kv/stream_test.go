package kv_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// TestStreamsEndWithTheirRights reduces a token's permissions while a change stream is using the
// token.
func TestStreamsEndWithTheirRights(t *testing.T) { agenttest.Virtual(t, testStreamsEndWithTheirRights) }

func testStreamsEndWithTheirRights(t *testing.T) {
	a := agenttest.Start(t, integration.DefaultDeny()...)
	a.Put(t, "/v1/kv/app/a", "one")
	index := func() string { _, _, i := askAs(t, a, "/v1/kv/app/a?token="+integration.ManagementToken); return i }()
	token := integration.Grant(t, a, 1, `key_prefix "app/" { policy = "read" } node_prefix "" { policy = "read" }`)
	s := integration.WatchChanges(t, a, "prefix=&nodes", "", token)
	keys, _ := s.Next()
	nodes, _ := s.Next()
	if keys.Name != "state" || !strings.Contains(fmt.Sprint(keys.Data.Value), "app/a") || nodes.Name != "state" {
		t.Fatalf("got %+v and %+v", keys, nodes)
	}
	a.Put(t, "/v1/kv/other", "hidden")
	a.Put(t, "/v1/kv/app/b", "seen")
	change, _ := s.Next()
	if text := fmt.Sprint(change.Data.Set); change.Name != "change" || !strings.Contains(text, "app/b") || strings.Contains(text, "other") {
		t.Errorf("got %+v", change)
	}
	integration.Grant(t, a, 1, `key_prefix "app/b" { policy = "read" }`)
	if e, ok := s.Next(); ok {
		t.Errorf("the stream goes on with %+v", e)
	}
	s = integration.WatchChanges(t, a, "prefix=&nodes", change.ID, token)
	reset, _ := s.Next()
	keys, _ = s.Next()
	if text := fmt.Sprint(keys.Data.Value); reset.Name != "reset" || keys.Name != "state" || strings.Contains(text, "app/a") || !strings.Contains(text, "app/b") {
		t.Errorf("then got %+v and %+v", reset, keys)
	}
	if status, body, _ := askAs(t, a, "/v1/kv/app/a?at="+index+"&token="+token); status != http.StatusForbidden {
		t.Errorf("the past shows what the token may not see: %d %s", status, body)
	}
}

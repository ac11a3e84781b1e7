package agent_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

func TestChangesCarryTheirOrigin(t *testing.T) { agenttest.Virtual(t, testChangesCarryTheirOrigin) }

func testChangesCarryTheirOrigin(t *testing.T) {
	a := agenttest.Start(t)
	start := a.History().Oldest()
	integration.Do(t, "PUT", a.URL("/v1/kv/some/key"), "1")
	records, err := a.History().Since(start)
	if err != nil || len(records) == 0 {
		t.Fatal(records, err)
	}
	// The history has the changes of the leader's own tasks and of its anti-entropy sync before the
	// write of the key. Check the origin of the leader's changes.
	byLeader := 0
	for _, r := range records {
		if r.Origin.Endpoint == "leader" {
			byLeader++
			if r.Origin.Node != "n1" || r.Origin.Address != "" {
				t.Errorf("the leader's duty has the origin %+v", r.Origin)
			}
		}
	}
	if byLeader != 4 { // the cluster's ID, the Autopilot configuration, the protocol version, and the leader's node
		t.Errorf("%d changes are the leader's", byLeader)
	}
	last := records[len(records)-1].Origin
	if host, _, err := net.SplitHostPort(last.Address); err != nil || host != "127.0.0.1" || last.Node != "n1" || last.Endpoint != "PUT /v1/kv/" {
		t.Errorf("the key's origin is %+v", last)
	}
}

func TestWaitingReadersAreAnsweredWhenTheAgentStops(t *testing.T) {
	agenttest.Virtual(t, testWaitingReadersAreAnsweredWhenTheAgentStops)
}

func testWaitingReadersAreAnsweredWhenTheAgentStops(t *testing.T) {
	a := agenttest.Start(t)
	integration.Do(t, "PUT", a.URL("/v1/kv/key"), "1")
	index := integration.Do(t, "GET", a.URL("/v1/kv/key"), "").Header.Get("X-Consul-Index")
	results := make(chan integration.Response, 1)
	began := make(chan struct{})
	go func() {
		// Send a first request, so that the connection is known to be open before the test
		// continues.
		if _, err := integration.Try(context.Background(), a.Client(), "GET", a.URL("/v1/status/leader"), ""); err != nil {
			t.Error(err)
		}
		close(began)
		got, err := integration.Try(context.Background(), a.Client(), "GET", a.URL("/v1/kv/key?raw&wait=5m&index="+index), "")
		if err != nil {
			t.Error(err)
		}
		results <- got
	}()
	<-began
	waitForReader(t, a)
	start := time.Now()
	if err := a.Stop(); err != nil {
		t.Fatal(err)
	}
	if got := <-results; got.Code != 200 || got.Body != "1" || got.Header.Get("X-Consul-Index") != index {
		t.Errorf("the reader got %+v", got)
	}
	if took := time.Since(start); took > 10*time.Second {
		t.Errorf("the stop took %v", took)
	}
}

// waitForReader returns once a blocking query is waiting in the agent.
func waitForReader(t *testing.T, a *agenttest.Agent) {
	t.Helper()
	limit := time.NewTimer(30 * time.Second)
	defer limit.Stop()
	again := time.NewTicker(time.Millisecond)
	defer again.Stop()
	for a.Waiting() == 0 {
		select {
		case <-again.C:
		case <-limit.C:
			t.Fatal("no reader waits")
		}
	}
}

// TestStoreWithoutHTTP uses the store as a new front end would, on both kinds of agent.
func TestStoreWithoutHTTP(t *testing.T) { agenttest.Virtual(t, testStoreWithoutHTTP) }

func testStoreWithoutHTTP(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...)
	ctx, token := t.Context(), integration.Grant(t, c.Leader(), 1, `key_prefix "app/" { policy = "write" }`)
	for _, a := range c.Agents() {
		s, key := a.Store(), "app/"+a.Name
		result, err := s.Apply(ctx, mvcc.WriteOptions{Token: token}, &kv.Set{Key: key})
		if err != nil {
			t.Fatal(err)
		}
		value, _, err := s.Cached().Read(ctx, mvcc.ReadOptions{Token: token, Mode: mvcc.Stale}, &kv.Get{Key: key})
		if e, _ := value.(*kv.Entry); err != nil || e == nil || e.ModifyIndex != result.Index {
			t.Errorf("%s: read %+v, %v; want the entry written at index %d", a.Name, e, err, result.Index)
		}
		if _, _, err := s.Cached().Read(ctx, mvcc.ReadOptions{Mode: mvcc.Stale}, &kv.Get{Key: key}); mvcc.CodeOf(err) != mvcc.Denied {
			t.Errorf("%s: anonymous read: %v", a.Name, err)
		}
		if _, err := s.Apply(ctx, mvcc.WriteOptions{Token: token}, &kv.Set{Key: "other"}); mvcc.CodeOf(err) != mvcc.Denied {
			t.Errorf("%s: write outside the policy: %v", a.Name, err)
		}
		if caller, err := s.Access().Authorizer(ctx, token); err != nil || caller.Check(acl.Key, key, acl.Write) != nil {
			t.Errorf("%s: the token does not resolve to its policy: %v", a.Name, err)
		}
	}

	limited, err := c.Leader().Load(`limits { request_limits { mode = "enforcing", read_rate = 0.001 } }`)
	if err == nil {
		_, err = c.Leader().Agent.Reload(limited)
	}
	if err != nil {
		t.Fatal(err)
	}
	c.Eventually("the rate limit rejects a read", func() error {
		_, _, err := c.Leader().Store().Read(ctx, mvcc.ReadOptions{Token: token}, &kv.Get{Key: "app/a"})
		return integration.Check(mvcc.CodeOf(err) == mvcc.RetryElsewhere, "got %v", err)
	})
}

package agent_test

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/mvcc"
)

// TestStoreWithoutHTTP uses the store as a new front end would, on both kinds of agent.
func TestStoreWithoutHTTP(t *testing.T) { agenttest.Virtual(t, testStoreWithoutHTTP) }

func testStoreWithoutHTTP(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1, controlled()...)
	ctx, token := t.Context(), grant(t, c.Leader(), 1, `key_prefix "app/" { policy = "write" }`)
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
		if caller, err := s.Access().Asker(ctx, token); err != nil || caller.Check(acl.Key, key, acl.Write) != nil {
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
		return check(mvcc.CodeOf(err) == mvcc.RetryElsewhere, "got %v", err)
	})
}

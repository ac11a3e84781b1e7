package security_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/testenv"
	"github.com/muster-sd/muster/kv"
)

// The tokens of these tests. seeing may read everything, and blinded may read nothing that is named
// "secret".
const (
	seeing  = "seeing"
	blinded = "blinded"
)

// twoTokens is a fake ACL system for the tokens seeing and blinded. It counts how often it is
// consulted for each token.
type twoTokens struct {
	mu    sync.Mutex
	asked map[string]int
}

func (r *twoTokens) count(token string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.asked[token]
}

func (r *twoTokens) note(token string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.asked[token]++
}

func (r *twoTokens) Read(_ *state.View, token string, _ any) (func(any) (any, bool), error) {
	r.note(token)
	if token != blinded {
		return nil, nil
	}
	return func(value any) (any, bool) { return hideSecret(value), true }, nil
}

func (r *twoTokens) Write(_ *state.View, token string, _ any) *state.Result {
	r.note(token)
	if token == blinded {
		return &state.Result{Err: &mvcc.Error{Code: mvcc.Invalid, Text: "this token changes nothing"}}
	}
	return nil
}

func (r *twoTokens) Login(context.Context, *state.View, *acl.Login) (*acl.SetToken, error) {
	return nil, agenttest.Denial("nobody logs in").Err
}

func (r *twoTokens) Follow(*state.View, string, any) (<-chan struct{}, func()) { return nil, func() {} }

// hideSecret removes everything named "secret" from a response.
func hideSecret(value any) any {
	switch v := value.(type) {
	case *kv.Entry:
		if v != nil && v.Key == "secret" {
			return (*kv.Entry)(nil)
		}
	case []*kv.Entry:
		return withoutSecret(v, func(e *kv.Entry) string { return e.Key })
	case []string:
		return withoutSecret(v, func(key string) string { return key })
	case []health.Entry:
		return withoutSecret(v, func(e health.Entry) string { return e.Service.Name })
	case []*catalog.Instance:
		return withoutSecret(v, func(i *catalog.Instance) string { return i.Service.Name })
	case []*health.Check:
		return withoutSecret(v, func(c *health.Check) string { return c.ServiceName })
	case []*catalog.Node:
		return withoutSecret(v, func(n *catalog.Node) string { return n.Name })
	case catalog.ServiceTags:
		return withoutSecret(v, func(s catalog.NamedTags) string { return s.Name })
	}
	return value
}

func withoutSecret[L ~[]T, T any](list L, name func(T) string) L {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return name(v) == "secret" })
}

// TestEveryAnswerIsDecidedForWhoAsks sends requests with two tokens through every cache and every
// coalesced query, at the leader, a follower and a client agent. It fails unless a server checked
// the ACLs for each token, or if one token sees data that only the other may read.
func TestEveryAnswerIsDecidedForWhoAsks(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testEveryAnswerIsDecidedForWhoAsks)
}

func testEveryAnswerIsDecidedForWhoAsks(t *testing.T) {
	rights := &twoTokens{asked: map[string]int{}}
	c := agenttest.StartCluster(t, 3, 1, agenttest.Rights(rights))
	ask := func(a *agenttest.Agent, method, path, token, body string) (int, string, error) {
		separator := "?"
		if strings.Contains(path, "?") {
			separator = "&"
		}
		return a.Do(t.Context(), method, path+separator+"token="+token, strings.NewReader(body))
	}
	leader := c.Leader()
	for path, body := range map[string]string{
		"/v1/kv/secret": "hidden",
		"/v1/catalog/register": `{"Node": "secret", "Address": "192.0.2.1", "Service": {"Service": "secret", "Tags": ["hidden"]},
			"Check": {"Name": "hidden", "Status": "passing", "ServiceID": "secret"}}`,
	} {
		if status, answer, err := ask(leader, http.MethodPut, path, blinded, body); err != nil || status == http.StatusOK {
			t.Errorf("PUT %s by who may not: %d %s %v", path, status, answer, err)
		}
		if status, answer, err := ask(leader, http.MethodPut, path, seeing, body); err != nil || status != http.StatusOK {
			t.Fatalf("PUT %s: %d %s %v", path, status, answer, err)
		}
	}
	agents := []*agenttest.Agent{leader, c.Followers()[0], c.Agents()[3]}
	// look reads a path and reports whether the secret is in the answer.
	look := func(a *agenttest.Agent, path, token string) error {
		before := rights.count(token)
		status, body, err := ask(a, http.MethodGet, path, token, "")
		if err != nil || status != http.StatusOK && status != http.StatusNotFound {
			return fmt.Errorf("GET %s at %s: %d %s %w", path, a.Name, status, body, err)
		}
		sees := strings.Contains(body, "secret") || strings.Contains(body, "hidden")
		return errors.Join(
			integration.Check(sees == (token == seeing), "GET %s at %s by %s answers %d %s", path, a.Name, token, status, body),
			integration.Check(rights.count(token) > before, "GET %s at %s by %s was not decided", path, a.Name, token))
	}
	for _, path := range []string{
		"/v1/kv/secret?raw", "/v1/kv/?recurse", "/v1/kv/?keys", "/v1/catalog/nodes?", "/v1/catalog/services?", "/v1/catalog/service/secret?",
		"/v1/health/service/secret?", "/v1/health/service/secret?passing", "/v1/health/checks/secret?", "/v1/health/state/passing?",
	} {
		for _, mode := range []string{"", "&stale", "&consistent", "&cached"} {
			for _, a := range agents {
				for _, token := range []string{seeing, blinded, seeing, blinded} {
					if err := look(a, path+mode, token); err != nil {
						t.Error(err)
					}
				}
			}
		}
		// Concurrent requests share queries and responses, but only if their tokens have the same
		// permissions.
		var group sync.WaitGroup
		for i := range 32 {
			group.Go(func() {
				token := []string{seeing, blinded}[i%2]
				status, body, err := ask(agents[i%3], http.MethodGet, path, token, "")
				if sees := strings.Contains(body, "secret") || strings.Contains(body, "hidden"); err != nil || sees != (token == seeing) {
					t.Errorf("GET %s at once by %s: %d %s %v", path, token, status, body, err)
				}
			})
		}
		group.Wait()
	}
	// The ACLs of a blocking query are checked again when a change wakes it.
	var entries []struct{ ModifyIndex uint64 }
	if err := leader.GetJSON(t.Context(), "/v1/kv/secret", &entries); err != nil {
		t.Fatal(err)
	}
	var group sync.WaitGroup
	for _, a := range agents {
		group.Go(func() {
			_, body, err := ask(a, http.MethodGet, fmt.Sprintf("/v1/kv/secret?raw&wait=1s&index=%d", entries[0].ModifyIndex), blinded, "")
			if err != nil || body != "" {
				t.Errorf("a reader who waited at %s was shown %s %v", a.Name, body, err)
			}
		})
	}
	if status, _, err := ask(leader, http.MethodPut, "/v1/kv/secret", seeing, "hidden again"); err != nil || status != http.StatusOK {
		t.Errorf("the change: %d %v", status, err)
	}
	group.Wait()
	// For these operator requests, the receiving agent checks no ACLs. The server that executes the
	// request must deny it.
	_, archive, err := ask(leader, http.MethodGet, "/v1/snapshot", seeing, "")
	if err != nil || archive == "" {
		t.Fatalf("no archive: %v", err)
	}
	for _, a := range agents {
		for request, body := range map[string]string{
			"GET /v1/snapshot": "", "GET /v1/snapshot?stale": "", "PUT /v1/snapshot": archive,
			"POST /v1/operator/raft/transfer-leader": "", "DELETE /v1/operator/raft/peer?id=nobody": "",
		} {
			method, path, _ := strings.Cut(request, " ")
			if status, answer, err := ask(a, method, path, blinded, body); err != nil || status == http.StatusOK || !strings.Contains(answer, "this token changes nothing") {
				t.Errorf("%s at %s by who may not: %d %.80s %v", request, a.Name, status, answer, err)
			}
		}
	}
}

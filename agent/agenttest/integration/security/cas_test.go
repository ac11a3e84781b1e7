package security_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/consensus"
)

// send makes a request ("METHOD PATH BODY") once. Unlike integration.AwaitResponse it never repeats
// the request, because a conditional write that was wrongly accepted would fail the second time.
func send(t *testing.T, a *agenttest.Agent, request string) (status int, body string) {
	t.Helper()
	parts := strings.SplitN(request+" ", " ", 3)
	status, body, err := a.Do(t.Context(), parts[0], parts[1], strings.NewReader(strings.TrimSpace(parts[2])))
	if err != nil {
		t.Errorf("%s: %v", request, err)
	}
	return status, body
}

func expectOnce(t *testing.T, a *agenttest.Agent, request string, status int, want string) string {
	t.Helper()
	got, body := send(t, a, request)
	if got != status || !strings.Contains(body, want) {
		t.Fatalf("%s at %s: got %d %s, want %d %s", request, a.Name, got, body, status, want)
	}
	return body
}

// aclObject is a policy, role or token, whose description the tests edit.
type aclObject struct{ path, fields string }

func createACLObject(t *testing.T, a *agenttest.Agent, kind, fields string) aclObject {
	t.Helper()
	var created struct{ ID, AccessorID string }
	if err := json.Unmarshal([]byte(integration.AwaitResponse(t, a, "PUT /v1/acl/"+kind+" {"+fields+"}", 200, "")), &created); err != nil {
		t.Fatal(err)
	}
	return aclObject{"/v1/acl/" + kind + "/" + created.ID + created.AccessorID, fields}
}

// createACLObjects returns a token, a role and a policy. Each links to the objects after it.
func createACLObjects(t *testing.T, a *agenttest.Agent) []aclObject {
	t.Helper()
	policy := createACLObject(t, a, "policy", `"Name":"app"`)
	role := createACLObject(t, a, "role", `"Name":"app","Policies":[{"Name":"app"}]`)
	return []aclObject{createACLObject(t, a, "token", `"Policies":[{"Name":"app"}],"Roles":[{"Name":"app"}]`), role, policy}
}

func (o aclObject) save(query, description string) string {
	return fmt.Sprintf(`PUT %s?%s {%s,"Description":%q}`, o.path, query, o.fields, description)
}

// cas waits until the object has a description, and returns the parameter that selects that version.
func (o aclObject) cas(t *testing.T, a *agenttest.Agent, description string) string {
	t.Helper()
	var read struct{ ModifyIndex uint64 }
	if err := json.Unmarshal([]byte(integration.AwaitResponse(t, a, "GET "+o.path, 200, fmt.Sprintf(`"Description":%q`, description))), &read); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint("cas=", read.ModifyIndex)
}

// drainCAS returns the parameter that selects the only drain, which must have the given reason.
func drainCAS(t *testing.T, a *agenttest.Agent, reason string) string {
	t.Helper()
	var drains []struct {
		Reason      string
		ModifyIndex uint64
	}
	if err := a.GetJSON(t.Context(), "/v1/drains", &drains); err != nil || len(drains) != 1 || drains[0].Reason != reason {
		t.Fatalf("got the drains %+v and %v, want one with the reason %q", drains, err, reason)
	}
	return fmt.Sprint("cas=", drains[0].ModifyIndex)
}

func TestConditionalACLUpdates(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...)
		a := c.Clients[0]
		objects, reader := createACLObjects(t, a), integration.Grant(t, a, 1, `acl = "read"`)
		for _, o := range objects {
			first := o.cas(t, a, "")
			expectOnce(t, a, o.save(first, "mine"), 200, "mine")
			second := o.cas(t, a, "mine")
			expectOnce(t, a, o.save(first, "stale"), 412, "changed or deleted")
			expectOnce(t, a, o.save("cas=0", "stale"), 412, "changed or deleted")
			expectOnce(t, a, o.save("cas=x", "bad"), 400, "Invalid cas")
			expectOnce(t, a, o.save("cas=", "bad"), 400, "Invalid cas")
			for _, cas := range []string{first, second} {
				expectOnce(t, a, o.save(cas+"&token="+reader, "denied"), 403, "acl:write")
				expectOnce(t, a, o.save(cas+"&token=anonymous", "denied"), 403, "Permission denied")
			}
			expectOnce(t, a, "DELETE "+o.path+"?"+first, 400, "cannot be conditional")
			if now := o.cas(t, a, "mine"); now != second {
				t.Errorf("a refused request changed %s from %s to %s", o.path, second, now)
			}
			expectOnce(t, a, "DELETE "+o.path, 200, "true")
			expectOnce(t, a, o.save(second, "deleted"), 412, "changed or deleted")
		}
		for _, kind := range []string{"policy", "role", "token", "auth-method", "binding-rule"} {
			expectOnce(t, a, "PUT /v1/acl/"+kind+`?cas=0 {}`, 400, "cannot be conditional")
		}

		// A stored token keeps its link to a deleted policy, but queries omit the link.
		policy := createACLObject(t, a, "policy", `"Name":"gone"`)
		token := createACLObject(t, a, "token", `"Policies":[{"Name":"gone"}]`)
		expectOnce(t, a, "DELETE "+policy.path, 200, "true")
		expectOnce(t, a, "PUT "+token.path+"?"+token.cas(t, a, "")+" {}", 200, "")
	})
}

func TestConditionalDrains(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...).Clients[0]
		a.Put(t, "/v1/catalog/register", `{"Node":"n1","Address":"10.0.0.1","Service":{"Service":"web","ID":"web-1"}}`)
		reader := integration.Grant(t, a, 1, `node_prefix "" { policy = "read" } service "web" { policy = "read" }`)
		for _, target := range []struct{ body, query string }{
			{`"Node":"n1"`, "node=n1"},
			{`"Service":"web","ServiceID":"web-1"`, "service=web&id=web-1"},
		} {
			put := func(query, reason string) string {
				return fmt.Sprintf(`PUT /v1/drains?%s {%s,"Reason":%q,"Force":true}`, query, target.body, reason)
			}
			end := "DELETE /v1/drains?" + target.query + "&"
			expectOnce(t, a, "PUT /v1/drains?cas=0 {"+target.body+"}", 409, "last available instance")
			expectOnce(t, a, "PUT /v1/drains?cas=1 {"+target.body+"}", 412, "has ended")
			expectOnce(t, a, put("cas=0", "first"), 200, `"Changed":true`)
			expectOnce(t, a, put("cas=0", "stale"), 412, "already drained")
			first := drainCAS(t, a, "first")
			expectOnce(t, a, put(first, "second"), 200, `"Changed":true`)
			second := drainCAS(t, a, "second")
			expectOnce(t, a, put(first, "stale"), 412, "has changed")
			expectOnce(t, a, end+first, 412, "has changed")
			expectOnce(t, a, put("cas=-1", "bad"), 400, "Invalid cas")
			expectOnce(t, a, end+"cas=x", 400, "Invalid cas")
			for _, cas := range []string{first, second} {
				expectOnce(t, a, put(cas+"&token="+reader, "denied"), 403, ":write")
				expectOnce(t, a, end+cas+"&token="+reader, 403, ":write")
			}
			expectOnce(t, a, end+second, 200, `"Changed":true`)
			expectOnce(t, a, end+second, 412, "has ended")
			expectOnce(t, a, put(second, "stale"), 412, "has ended")
			expectOnce(t, a, "GET /v1/drains", 200, "[]")
		}

		// This token cannot list the drain, so only the leader finds the mismatch.
		deployer := integration.Grant(t, a, 2, `service "web" { policy = "write" }`)
		drain := "PUT /v1/drains?cas=0&token=" + deployer + ` {"Service":"web","ServiceID":"web-1","Force":true}`
		expectOnce(t, a, drain, 200, `"Changed":true`)
		if body := expectOnce(t, a, drain, 412, "already drained"); strings.Contains(body, "n1") {
			t.Errorf("the error names a node that the token may not read: %s", body)
		}
		end := "DELETE /v1/drains?service=web&id=web-1&token=" + deployer + "&"
		expectOnce(t, a, end+"cas=1", 412, "has changed")
		expectOnce(t, a, end+drainCAS(t, a, ""), 200, `"Changed":true`)
	})
}

// slowLog keeps each write in flight for so long that concurrent requests all read the old version.
// Call begin only after the servers have started. The bootstrap holds a mutex while it writes to
// the log, so a delay there would stop virtual time.
func slowLog() (option agenttest.Option, begin func()) {
	var slow atomic.Bool
	return agenttest.Faults(consensus.Faults{Log: func() error {
		if slow.Load() {
			time.Sleep(20 * time.Millisecond)
		}
		return nil
	}}), func() { slow.Store(true) }
}

// raceWrites sends a conditional write to each agent at once. Exactly one must succeed. request
// receives the agent's position, and raceWrites returns the position of the winner.
func raceWrites(t *testing.T, agents []*agenttest.Agent, request func(i int) string) int {
	t.Helper()
	statuses := make([]int, len(agents))
	var writers sync.WaitGroup
	for i, a := range agents {
		writers.Go(func() { statuses[i], _ = send(t, a, request(i)) })
	}
	writers.Wait()
	if want := append([]int{200}, slices.Repeat([]int{412}, len(agents)-1)...); !slices.Equal(slices.Sorted(slices.Values(statuses)), want) {
		t.Fatalf("%s: got the statuses %v, want %v in any order", request(0), statuses, want)
	}
	return slices.Index(statuses, 200)
}

func TestOneOfConcurrentConditionalWritesWins(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		slow, slowDown := slowLog()
		c := agenttest.StartCluster(t, 3, 1, append(integration.DefaultDeny(), slow)...)
		slowDown()
		a := c.Leader()
		for _, o := range createACLObjects(t, a) {
			cas := o.cas(t, a, "")
			winner := raceWrites(t, c.Agents(), func(i int) string { return o.save(cas, fmt.Sprint(i)) })
			o.cas(t, a, fmt.Sprint(winner))
		}
		cas := "cas=0"
		for _, round := range []string{"create", "replace"} {
			winner := raceWrites(t, c.Agents(), func(i int) string {
				return fmt.Sprintf(`PUT /v1/drains?%s {"Node":"n1","Reason":"%s %d","Force":true}`, cas, round, i)
			})
			cas = drainCAS(t, a, fmt.Sprint(round, " ", winner))
		}
		raceWrites(t, c.Agents(), func(int) string { return "DELETE /v1/drains?node=n1&" + cas })
	})
}

// dc2 replicates tokens, and dc3 reads them from the primary.
func TestConditionalACLUpdatesInSecondaries(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		slow, slowDown := slowLog()
		f := agenttest.StartFederation(t, 3, 1, 0, append(integration.DefaultDeny(), slow,
			agenttest.In("dc2", secondaryOfDC1(true)), agenttest.In("dc3", secondaryOfDC1(false)))...)
		slowDown()
		servers := []*agenttest.Agent{f[0].Servers[0], f[1].Servers[0], f[2].Servers[0]}
		primary, secondary := servers[0], servers[1]
		for range 20 { // so that the primary's indexes differ from those of the secondaries
			integration.AwaitResponse(t, primary, "PUT /v1/kv/k", 200, "true")
		}
		for _, o := range createACLObjects(t, primary) {
			description := ""
			for i, a := range servers {
				cas := o.cas(t, a, description)
				description = fmt.Sprint("saved ", i)
				expectOnce(t, a, o.save(cas, description), 200, description)
				expectOnce(t, a, o.save(cas, "stale"), 412, "changed or deleted")
			}

			// The secondary's copy still matches, because the primary's change has not arrived yet.
			cas := o.cas(t, secondary, description)
			expectOnce(t, primary, o.save("", "revoked"), 200, "revoked")
			expectOnce(t, secondary, o.save(cas, "stale"), 412, "changed or deleted")

			var seen []string
			for _, a := range servers {
				seen = append(seen, o.cas(t, a, "revoked"))
			}
			winner := raceWrites(t, servers, func(i int) string { return o.save(seen[i], fmt.Sprint(i)) })
			expectOnce(t, primary, o.save(o.cas(t, secondary, fmt.Sprint(winner))+"&dc=dc2", "remote"), 200, "remote")
		}
		local := createACLObject(t, secondary, "token", `"Local":true`)
		cas := local.cas(t, secondary, "")
		raceWrites(t, []*agenttest.Agent{secondary, secondary}, func(i int) string { return local.save(cas, fmt.Sprint(i)) })
	})
}

func TestConditionalACLUpdateAfterRestore(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...).Servers[0]
		o := createACLObject(t, a, "policy", `"Name":"app"`)
		snapshot := expectOnce(t, a, "GET /v1/snapshot", 200, "")
		expectOnce(t, a, o.save("", "lost"), 200, "")
		lost := o.cas(t, a, "lost")
		a.Put(t, "/v1/snapshot", snapshot)
		restored := o.cas(t, a, "")
		expectOnce(t, a, o.save(lost, "stale"), 412, "changed or deleted")
		expectOnce(t, a, o.save(restored, "mine"), 200, "mine")
	})
}

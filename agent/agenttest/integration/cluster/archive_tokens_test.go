package cluster_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
)

// expectTokenReport restores a snapshot, and checks the descriptions of the tokens in the report.
func expectTokenReport(t *testing.T, a *agenttest.Agent, query, saved, want string) {
	t.Helper()
	status, body, err := a.Do(t.Context(), http.MethodPut, "/v1/snapshot?report&"+query, strings.NewReader(saved))
	var r apitype.RestoreReport
	if status != http.StatusOK || json.Unmarshal([]byte(body), &r) != nil || strings.Contains(body, integration.UUID(0)[:24]) {
		t.Fatalf("got %d %s, %v; want a report without secrets", status, body, err)
	}
	var got []string
	for i, tokens := range [][]apitype.UndoneToken{r.UndoneTokens, r.RevivedTokens, r.OmittedTokens, r.KeptTokens} {
		for _, token := range tokens {
			got = append(got, []string{"undone", "revived", "omitted", "kept"}[i]+" "+token.Description)
		}
	}
	if strings.Join(got, ", ") != want {
		t.Errorf("the report has %q, want %s", got, want)
	}
}

// namedToken is a token whose description is the name that a test uses for it.
type namedToken struct{ AccessorID, SecretID string }

// createNamed creates a token with the secret UUID(n). fields are further JSON fields.
func createNamed(t *testing.T, a *agenttest.Agent, n int, name, fields string) namedToken {
	t.Helper()
	token := namedToken{fmt.Sprintf("aaaaaaaa-2222-4333-8444-%012d", n), integration.UUID(n)}
	a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q, "SecretID": %q, "Description": %q%s}`, token.AccessorID, token.SecretID, name, fields))
	return token
}

func (n namedToken) delete(t *testing.T, a *agenttest.Agent) {
	t.Helper()
	integration.AwaitResponse(t, a, "DELETE /v1/acl/token/"+n.AccessorID, http.StatusOK, "")
}

// expect checks the status of a request with the token at each of the agents.
func (n namedToken) expect(t *testing.T, status int, agents ...*agenttest.Agent) {
	t.Helper()
	for _, a := range agents {
		if got, body, err := a.Do(t.Context(), http.MethodGet, "/v1/acl/token/self?consistent&token="+n.SecretID, nil); got != status {
			t.Errorf("token %s at %s: got %d %s, %v; want %d", n.AccessorID, a.Name, got, body, err, status)
		}
	}
}

const globalManagement = `, "Policies": [{"Name": "global-management"}]`

func TestRestoreOmitsDeletedTokens(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 1, integration.DefaultDeny()...)
		client := c.Clients[0]
		leaked := createNamed(t, client, 1, "leaked", globalManagement)
		saved := saveArchive(t, c, client)
		admin, web := createNamed(t, client, 2, "admin", globalManagement), createNamed(t, client, 3, "web", "")
		leaked.delete(t, client)

		expectTokenReport(t, client, "token="+admin.SecretID, saved, "undone web, omitted leaked, kept admin")
		leaked.expect(t, http.StatusForbidden, c.Agents()...)
		web.expect(t, http.StatusForbidden, c.Servers...)
		integration.AwaitResponse(t, client, "GET /v1/acl/tokens?token="+admin.SecretID, http.StatusOK, admin.AccessorID)
		integration.AwaitSameState(t, c)

		expectTokenReport(t, client, "", saved, "undone admin, omitted leaked")
		expectTokenReport(t, client, "revive-tokens", saved, "revived leaked")
		leaked.expect(t, http.StatusOK, c.Servers...)
		expectTokenReport(t, client, "", saved, "")
		leaked.expect(t, http.StatusOK, c.Servers...)
	})
}

func TestTokenDeletedDuringARestore(t *testing.T) {
	for _, c := range []struct {
		name, fields string
		restorer     string
		report       string
	}{
		{"service token", "", integration.UUID(2), "undone admin, omitted leaked"},
		{"management token", globalManagement, integration.UUID(2), "omitted leaked, kept admin"},
	} {
		t.Run(c.name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				var uploading atomic.Bool
				started := make(chan struct{})
				pause := agenttest.Faults(consensus.Faults{Apply: func(entries []*raft.Log) {
					_, cmd, _ := state.Decode(entries[0].Data)
					if _, ok := cmd.(*state.RestorePart); ok && !uploading.Swap(true) {
						close(started)
						time.Sleep(100 * time.Millisecond) // the deletion enters the log meanwhile
					}
				}})
				cluster := agenttest.StartCluster(t, 1, 0, append(integration.DefaultDeny(), pause)...)
				server := cluster.Leader()
				leaked := createNamed(t, server, 1, "leaked", c.fields)
				saved := saveArchive(t, cluster, server)
				createNamed(t, server, 2, "admin", globalManagement)
				deletion := make(chan int)
				go func() {
					<-started
					status, _, _ := server.Do(t.Context(), http.MethodDelete, "/v1/acl/token/"+leaked.AccessorID, nil)
					deletion <- status
				}()
				expectTokenReport(t, server, "token="+c.restorer, saved, c.report)
				if status := <-deletion; status != http.StatusOK {
					t.Errorf("the deletion got status %d", status)
				}
				leaked.expect(t, http.StatusForbidden, server)
			})
		})
	}
}

func TestRestoreInASecondaryOmitsDeletedTokens(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		f := agenttest.StartFederation(t, 2, 1, 0, append(integration.DefaultDeny(), agenttest.HCL(`primary_datacenter = "dc1"
			acl { enable_token_replication = true, tokens { replication = "`+integration.ManagementToken+`" } }`))...)
		primary, secondary := f[0].Leader(), f[1].Leader()
		global := createNamed(t, primary, 1, "global", "")
		time.Sleep(time.Minute)
		local := createNamed(t, secondary, 2, "local", `, "Local": true`)
		saved := saveArchive(t, f[1], secondary)
		global.delete(t, primary)
		local.delete(t, secondary)
		time.Sleep(time.Minute)

		expectTokenReport(t, primary, "dc=dc2", saved, "omitted global, omitted local")
		global.expect(t, http.StatusForbidden, secondary)
		local.expect(t, http.StatusForbidden, secondary)

		expectTokenReport(t, primary, "dc=dc2&revive-tokens", saved, "revived global, revived local")
		time.Sleep(10 * time.Minute) // the primary datacenter decides about global tokens
		global.expect(t, http.StatusForbidden, secondary)
		local.expect(t, http.StatusOK, secondary)
	})
}

func TestDeletionOutlastsCompactionAndRestarts(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 0, append(integration.DefaultDeny(),
			agenttest.HCL(`raft_snapshot_threshold = 1, raft_snapshot_interval = "5s", raft_trailing_logs = 1`))...)
		leaked := createNamed(t, c.Leader(), 1, "leaked", globalManagement)
		saved := saveArchive(t, c, c.Leader())
		leaked.delete(t, c.Leader())
		for range 5 {
			c.Leader().Put(t, "/v1/kv/filler", "")
			time.Sleep(15 * time.Second) // the servers compact their logs
		}
		for _, server := range c.Servers {
			server.Restart()
		}
		for range 2 {
			expectTokenReport(t, c.Leader(), "", saved, "omitted leaked")
			leaked.expect(t, http.StatusForbidden, c.Servers...)
		}
		integration.AwaitSameState(t, c)

		request, _ := http.NewRequest(http.MethodPut, c.Leader().URL("/v1/snapshot?token="+integration.ManagementToken), strings.NewReader(saved))
		response, err := c.Leader().Client().Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if got := response.Header.Get("X-Muster-Warning"); !strings.Contains(got, "not restored: 1") {
			t.Errorf("the warning is %q", got)
		}
	})
}

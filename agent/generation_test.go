package agent_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// generationAt waits until a client agent has synced, and returns the generation of its results and denials.
func generationAt(t *testing.T, a *agenttest.Agent) (g mvcc.Generation) {
	t.Helper()
	agenttest.Eventually(t, "the sync is recorded", func() error {
		q := &health.HeldQuery{Targets: []health.HeldTarget{{Node: a.Name, ID: "stopped"}}}
		value, meta, err := a.Forward().Read(t.Context(), mvcc.ReadOptions{Token: integration.ManagementToken}, q)
		g = meta.Generation
		return integration.Check(err == nil && value.([]health.Confirmation)[0] == health.ConfirmedDown, "got %v, %v", value, err)
	})
	for name, o := range map[string]mvcc.ReadOptions{"coalesced": {}, "single": {Index: 1}, "subscribed": {Index: 1, Mode: mvcc.Stale}} {
		for token, denied := range map[string]bool{integration.ManagementToken: false, integration.UUID(9): true} {
			o.Token = token
			_, meta, err := a.Forward().Read(t.Context(), o, &health.ServiceQuery{Service: "web"})
			if (mvcc.CodeOf(err) == mvcc.Denied) != denied || !g.Known || meta.Generation != g || !meta.KnownLeader {
				t.Errorf("a %s read returns %+v and %v, want the generation %v", name, meta, err, g)
			}
		}
	}
	return g
}

func TestNewGeneration(t *testing.T) {
	for name, loseData := range map[string]func(server *agenttest.Agent, dir string) error{
		"new cluster": func(server *agenttest.Agent, _ string) error {
			server.Wipe()
			return nil
		},
		"recovery": func(server *agenttest.Agent, dir string) error {
			peers := fmt.Appendf(nil, `[{"id": %q, "address": %q}]`, server.NodeID(), server.ServerAddr())
			return os.WriteFile(filepath.Join(dir, "raft", "peers.json"), peers, 0o600)
		},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) { testNewGeneration(t, loseData) })
		})
	}
}

func testNewGeneration(t *testing.T, loseData func(*agenttest.Agent, string) error) {
	dir := t.TempDir()
	c := agenttest.StartCluster(t, 1, 1, append(integration.DefaultDeny(), agenttest.Each(func(name string) []agenttest.Option {
		return []agenttest.Option{agenttest.OnDisk(filepath.Join(dir, name))}
	}))...)
	server, client := c.Servers[0], c.Clients[0]
	for i := range 100 {
		server.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "n", "Address": "192.0.2.1", "Service": {"Service": "web", "Port": %d}}`, i))
	}
	before := generationAt(t, client)
	_, last, err := client.Forward().Read(t.Context(), mvcc.ReadOptions{Token: integration.ManagementToken}, &health.ServiceQuery{Service: "web"})
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second) // ends before any periodic sync
	defer cancel()
	var readers sync.WaitGroup
	defer readers.Wait()
	block := func() {
		for _, mode := range []mvcc.Mode{mvcc.Default, mvcc.Stale} {
			readers.Go(func() {
				o := mvcc.ReadOptions{Token: integration.ManagementToken, Mode: mode, Index: last.Index, Wait: 5 * time.Minute}
				for ; ctx.Err() == nil; time.Sleep(time.Second) {
					if _, meta, err := client.Forward().Read(ctx, o, &health.ServiceQuery{Service: "web"}); err == nil && meta.Generation != before {
						return
					}
				}
				t.Errorf("a blocking query in mode %v does not return", mode)
			})
		}
	}
	block()
	c.Eventually("both queries wait", func() error { return integration.Check(server.Waiting() >= 2, "%d do", server.Waiting()) })
	if err := server.Stop(); err != nil {
		t.Fatal(err)
	}
	if err := loseData(server, filepath.Join(dir, server.Name)); err != nil {
		t.Fatal(err)
	}
	server.Rerun()
	c.Leader()
	integration.AwaitResponse(t, client, "PUT /v1/agent/join/"+server.GossipAddr(), 200, "")
	readers.Wait()
	if after := generationAt(t, client); after == before {
		t.Errorf("the generation is still %v", after)
	}
	block() // a caller that comes back with its old index
}

func TestRestoreKeepsInstancesOfUndoneTokens(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 1, integration.DefaultDeny()...)
		client := c.Clients[0]
		before := generationAt(t, client)
		backup := integration.AwaitResponse(t, client, "GET /v1/snapshot", 200, "")
		restore := func(query, want string) {
			t.Helper()
			if _, got, err := client.Do(t.Context(), "PUT", "/v1/snapshot?report"+query, strings.NewReader(backup)); !strings.Contains(got, want) {
				t.Fatalf("got %s, %v, want %s", got, err, want)
			}
		}
		token := integration.Grant(t, client, 1, `service "web" { policy = "write" }`)
		for _, id := range []string{"web-1", "web-2"} {
			integration.AwaitResponse(t, client, "PUT /v1/agent/service/register?token="+token+` {"Name": "web", "ID": "`+id+`", "Check": {"TTL": "1h", "Status": "passing"}}`, 200, "")
			integration.ExpectBody(t, client, "/v1/health/service/web?passing", id)
		}
		restore("", `"Kept":2,"Critical":0,"Omitted":0,"UndoneTokenCount":1,"UndoneTokens":[{"AccessorID":"`+token)
		time.Sleep(5 * time.Minute) // several full syncs
		integration.ExpectBody(t, client, "/v1/health/service/web?passing", "web-1")
		if after := generationAt(t, client); after != before {
			t.Errorf("the restore changed the generation from %v to %v", before, after)
		}
		client.Put(t, "/v1/agent/check/fail/service:web-1", "")
		c.Eventually("the failed instance is withdrawn", func() error {
			_, got, _ := client.Do(t.Context(), "GET", "/v1/health/service/web?passing", nil)
			return integration.Check(!strings.Contains(got, "web-1") && strings.Contains(got, "web-2"), "got %s", got)
		})
		restore("&discard-registrations&discard-stores", `"RegistrationsKept":false`)
		if got := integration.AwaitResponse(t, client, "GET /v1/catalog/services", 200, ""); strings.Contains(got, "web") {
			t.Errorf("the registrations were not discarded: %s", got)
		}
		client.Put(t, "/v1/agent/service/deregister/web-1", "")
		client.Put(t, "/v1/agent/service/deregister/web-2", "")
		generationAt(t, client) // with nothing left to reject, the agent replaces the discarded record of its sync
	})
}

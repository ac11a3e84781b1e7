package discovery_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/cluster/recovery"
	"github.com/muster-sd/muster/agent/process/datadir"
)

// recoveringFrom returns the option for a server that starts from a snapshot.
func recoveringFrom(t *testing.T, backup string) agenttest.Option {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, datadir.RecoveryFile), []byte(backup), 0o600); err != nil {
		t.Fatal(err)
	}
	return agenttest.OnDisk(dir)
}

func TestBothSidesNameTheServerThatStandsApart(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 1)
		for _, a := range c.Agents() { // an agent without a cluster follows the first one that it meets
			integration.AwaitResponse(t, a, "GET /v1/agent/self", 200, `"cluster":`)
		}
		c.Net.Part([]string{"stray"}, []string{c.Servers[0].Name, c.Servers[1].Name, c.Servers[2].Name, c.Clients[0].Name})
		stray := c.AddServer("stray", recoveringFrom(t, integration.AwaitResponse(t, c.Leader(), "GET /v1/snapshot", 200, "")))
		integration.AwaitResponse(t, stray, "PUT /v1/kv/rehearsed", 200, "true")
		c.Net.Heal()
		time.Sleep(3 * time.Minute)
		for _, a := range []*agenttest.Agent{c.Clients[0], stray} {
			if body := integration.AwaitResponse(t, a, "GET /v1/operator/doctor", 200, "server stray stands apart"); strings.Contains(body, "data directory away") {
				t.Errorf("%s advises moving data: %s", a.Name, body)
			}
		}
		stopAgents(t, stray)
		time.Sleep(3 * time.Minute)
		if body := integration.AwaitResponse(t, c.Clients[0], "GET /v1/operator/doctor", 200, ""); strings.Contains(body, "stray") {
			t.Errorf("after the remedy: %s", body)
		}
	})
}

// A slow clock must not make a client agent take a real recovery for a rehearsal.
func TestRecoveryWithASlowClock(t *testing.T) {
	for _, slow := range []string{"s1", "c1"} {
		t.Run(slow, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				dir, clock := t.TempDir(), new(agenttest.Clock)
				c := agenttest.StartCluster(t, 3, 1, agenttest.Each(func(name string) (options []agenttest.Option) {
					if name == "s1" {
						options = append(options, agenttest.OnDisk(dir))
					}
					if name == slow {
						options = append(options, agenttest.Clocked(clock))
					}
					return options
				}))
				server, client := c.Servers[0], c.Clients[0]
				peers := fmt.Sprintf(`[{"id": %q, "address": %q}]`, server.NodeID(), server.ServerAddr())
				time.Sleep(3 * time.Minute)
				stopAgents(t, client)
				c.Net.Part([]string{"s1"}, []string{"s2", "s3"})
				stopAgents(t, c.Servers...)
				c.Net.Heal()
				time.Sleep(time.Minute)
				if err := os.WriteFile(filepath.Join(dir, "raft", "peers.json"), []byte(peers), 0o600); err != nil {
					t.Fatal(err)
				}

				clock.Set(-2 * time.Minute)
				server.Renew(agenttest.HCL("bootstrap_expect = 0"))
				integration.AwaitResponse(t, server, "PUT /v1/kv/recovered", 200, "true")
				if slow == "s1" { // after the restart, only the cluster ID has the time of the recovery
					clock.Set(0)
					server.Restart()
				}
				time.Sleep(2 * time.Minute) // the client agent's clock passes the time of its last statement
				client.Rerun()
				began := time.Now()
				integration.AwaitResponse(t, client, "PUT /v1/kv/followed", 200, "true")
				if waited := time.Since(began); waited > time.Minute {
					t.Errorf("the client agent has followed only after %v", waited)
				}
			})
		})
	}
}

// One former server is stopping, and an unfinished HTTP request delays its exit. A second former
// server starts meanwhile. If the two elected a leader, the second server would stop only after
// another server had confirmed the outage. The stopping server no longer confirms it, so the second
// server would keep running.
func TestStoppingFormerServerElectsNoLeader(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		dirs := map[string]string{"s1": t.TempDir(), "s2": t.TempDir(), "s3": t.TempDir()}
		c := agenttest.StartCluster(t, 3, 0, agenttest.Each(func(name string) []agenttest.Option {
			return []agenttest.Option{agenttest.OnDisk(dirs[name]), agenttest.HCL("performance { raft_multiplier = 1 }")}
		}))
		recovered, first, second := c.Servers[0], c.Servers[1], c.Servers[2]
		peers := fmt.Sprintf(`[{"id": %q, "address": %q}]`, recovered.NodeID(), recovered.ServerAddr())
		time.Sleep(time.Minute)
		stopAgents(t, c.Servers...)
		time.Sleep(time.Minute)
		if err := os.WriteFile(filepath.Join(dirs["s1"], "raft", "peers.json"), []byte(peers), 0o600); err != nil {
			t.Fatal(err)
		}
		recovered.Renew(agenttest.HCL("bootstrap_expect = 0"))
		integration.AwaitResponse(t, recovered, "PUT /v1/kv/recovered", 200, "true")

		first.Rerun()
		body, unfinished := io.Pipe()
		defer unfinished.Close()
		go func() { _, _, _ = first.Do(t.Context(), "PUT", "/v1/kv/slow", body) }()
		for deadline := time.Now().Add(time.Minute); !recovery.Dir(filepath.Join(dirs["s2"], "raft")).Replaced(); time.Sleep(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal("the first server has not noticed the recovery")
			}
		}
		second.Rerun()
		time.Sleep(time.Minute)
		for _, a := range []*agenttest.Agent{first, second} {
			if a.Running() {
				t.Fatalf("%s is still running", a.Name)
			}
			if _, isReplaced := errors.AsType[*recovery.ReplacedError](a.Wait()); !isReplaced || strings.Count(a.Wait().Error(), " failed: ") != 1 {
				t.Errorf("%s has stopped with: %v", a.Name, a.Wait())
			}
			// Follow the error's advice.
			if err := os.RemoveAll(filepath.Join(dirs[a.Name], "raft")); err != nil {
				t.Fatal(err)
			}
			a.Rerun()
			integration.AwaitResponse(t, a, "GET /v1/kv/recovered", 200, "")
		}
	})
}

func TestTokenIsDatedByItsOwnCreation(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...)
		server, client := c.Servers[0], c.Clients[0]
		token := integration.Grant(t, server, 1, writesWeb)
		client.Put(t, "/v1/agent/service/register", `{"Name": "web", "Address": "192.0.2.1"}`)
		backup := integration.AwaitResponse(t, server, "GET /v1/snapshot", 200, "")
		integration.Grant(t, server, 2, readsCatalog)
		integration.ExpectBody(t, client, "/v1/health/service/web?stale&token="+token, "192.0.2.1")
		expectResponse(t, client, "GET /v1/agent/services?token="+token, 200, "web")
		stopAgents(t, client, server)
		server.Renew(recoveringFrom(t, backup))
		client.Rerun()
		integration.AwaitResponse(t, client, "DELETE /v1/acl/token/"+token, 200, "true")

		expectResponse(t, client, "PUT /v1/agent/service/deregister/web?token="+token, 403, "")
		expectResponse(t, client, "GET /v1/health/service/web?stale&token="+token, 403, "")
	})
}

// A token is deleted while a client agent is down, and the servers are also restored or recovered
// from an older snapshot. The servers' state then does not descend from the state in which the
// agent last saw the token.
func TestMissedDeletionIsNoLoss(t *testing.T) {
	type cluster struct {
		create, remove             func()
		restoreOlder, recoverOlder func()
	}
	for name, c := range map[string]struct {
		story  func(cluster)
		status int
	}{
		"recovered, created again and deleted": {func(c cluster) { c.recoverOlder(); c.create(); c.remove() }, 403},
		"restored, created again and deleted":  {func(c cluster) { c.restoreOlder(); c.create(); c.remove() }, 403},
		"deleted and restored":                 {func(c cluster) { c.remove(); c.restoreOlder() }, 403},
		"deleted, created again and restored":  {func(c cluster) { c.remove(); c.create(); c.restoreOlder() }, 200},
		"only recovered":                       {func(c cluster) { c.recoverOlder() }, 200},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				agents := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...)
				server, client := agents.Servers[0], agents.Clients[0]
				client.Put(t, "/v1/agent/service/register", `{"Name": "web", "Address": "192.0.2.1"}`)
				integration.ExpectBody(t, server, "/v1/health/service/web", "192.0.2.1")
				backup := integration.AwaitResponse(t, server, "GET /v1/snapshot", 200, "")
				token := integration.Grant(t, server, 1, writesWeb)
				integration.ExpectBody(t, client, "/v1/health/service/web?stale&token="+token, "192.0.2.1")
				expectResponse(t, client, "GET /v1/agent/services?token="+token, 200, "web")
				stopAgents(t, client)
				c.story(cluster{
					create:       func() { server.Put(t, "/v1/acl/token", `{"AccessorID": "`+token+`", "SecretID": "`+token+`"}`) },
					remove:       func() { expectResponse(t, server, "DELETE /v1/acl/token/"+token, 200, "true") },
					restoreOlder: func() { server.Put(t, "/v1/snapshot", backup) },
					recoverOlder: func() {
						stopAgents(t, server)
						server.Renew(recoveringFrom(t, backup))
						integration.AwaitResponse(t, server, "PUT /v1/kv/recovered", 200, "true")
					},
				})
				client.Rerun()
				integration.AwaitResponse(t, client, "PUT /v1/kv/joined", 200, "true")

				expectResponse(t, client, "GET /v1/health/service/web?stale&token="+token, c.status, "")
				if c.status == 403 {
					expectResponse(t, client, "PUT /v1/agent/service/deregister/web?token="+token, 403, "")
				}
			})
		})
	}
}

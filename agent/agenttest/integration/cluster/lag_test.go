package cluster_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/consensus"
)

// fallBehind writes more than a slow follower can receive or store in a minute.
func fallBehind(t *testing.T, leader *agenttest.Agent) {
	for range 100 {
		leader.Put(t, "/v1/kv/large", strings.Repeat("x", 400<<10))
	}
}

func TestSlowDiskKeepsNoDeletedTokenWorking(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		var slow atomic.Value
		c := agenttest.StartCluster(t, 3, 6, append(integration.DefaultDeny(), agenttest.Each(func(name string) []agenttest.Option {
			return []agenttest.Option{agenttest.Faults(consensus.Faults{Log: func() error {
				if slow.Load() == name {
					time.Sleep(900 * time.Millisecond) // too short to count as a hanging disk
				}
				return nil
			}})}
		}))...)
		leader, behind := c.Leader(), c.Followers()[0]
		token := integration.Grant(t, leader, 1, `agent_prefix "" { policy = "read" } key_prefix "" { policy = "read" }`)
		leader.Put(t, "/v1/kv/key", "value")
		expect := func(want int) {
			t.Helper()
			for _, a := range c.Agents() {
				for _, path := range []string{"/v1/agent/self?", "/v1/kv/key?stale&", "/v1/health/service/web?stale&"} {
					if status, _, err := a.Do(t.Context(), http.MethodGet, path+"token="+token, nil); status != want {
						t.Errorf("%s at %s: got %d, %v; want %d", path, a.Name, status, err, want)
					}
				}
			}
		}
		integration.AwaitSameState(t, c)
		expect(http.StatusOK)
		slow.Store(behind.Name)
		defer slow.Store("")
		fallBehind(t, leader)
		integration.AwaitResponse(t, leader, "DELETE /v1/acl/token/"+token, http.StatusOK, "true")
		time.Sleep(6 * time.Second)
		expect(http.StatusForbidden)
		if status, body, err := behind.Do(t.Context(), http.MethodGet, "/v1/acl/token/"+token+"?stale", nil); status != http.StatusOK {
			t.Errorf("the follower has already applied the deletion: %d %s, %v", status, body, err)
		}
	})
}

func TestClientsLeaveAFollowerThatReceivesOnlyHeartbeats(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 0, agenttest.Etcd(), agenttest.ZooKeeper())
		c.StartClients("client", 6)
		leader, behind := c.Leader(), c.Followers()[0]
		move := func(address string) {
			t.Helper()
			leader.Put(t, "/v1/catalog/register", `{"Node": "db", "Address": "`+address+`", "Service": {"Service": "db"}}`)
			time.Sleep(6 * time.Second)
			for _, a := range c.Agents() {
				if got := fmt.Sprint(integration.Lookup(t, a, "db.service.consul.").Answer); !strings.Contains(got, address) {
					t.Errorf("%s answers %s, want %s", a.Name, got, address)
				}
			}
		}
		move("192.0.2.1")
		expectServing(t, behind, true)

		c.Net.Throttle(behind.Name, 5000) // per stream, so the large entry delays only the log
		leader.Put(t, "/v1/kv/large", strings.Repeat("x", 400<<10))
		move("192.0.2.2")
		expectServing(t, behind, false)
		if _, body, err := behind.Do(t.Context(), http.MethodGet, "/v1/health/service/db?stale&index=1", nil); !strings.Contains(body, "192.0.2.2") {
			t.Errorf("a blocking query returns %s, %v", body, err)
		}
		integration.ExpectBody(t, leader, "/v1/operator/doctor", "does not keep up")

		c.Net.Throttle(behind.Name, 0)
		time.Sleep(2 * time.Minute)
		expectServing(t, behind, true)
	})
}

// expectServing checks what a follower tells ZooKeeper and etcd clients about itself.
func expectServing(t *testing.T, a *agenttest.Agent, want bool) {
	t.Helper()
	conn, err := a.Dial(t.Context(), "tcp", a.ZooKeeperAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "srvr")
	if status, err := io.ReadAll(conn); strings.Contains(string(status), "follower") != want {
		t.Errorf("ZooKeeper status: %s, %v", status, err)
	}
	if status := integration.Do(t, http.MethodPost, "http://"+a.EtcdAddr()+"/v3/maintenance/status", "{}"); strings.Contains(status.Body, `"leader"`) != want {
		t.Errorf("etcd status: %s", status.Body)
	}
}

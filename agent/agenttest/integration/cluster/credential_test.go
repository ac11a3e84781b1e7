package cluster_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestServerWithoutCredentialStaysAlone(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 0, append(integration.DefaultDeny(), agenttest.Address("192.0.2.1"))...)
		server := c.Leader()
		client := c.AddClient("client", append(integration.DefaultDeny(), agenttest.Address("192.0.2.2"))...)
		c.Eventually("the client agent writes", func() error { return client.WriteKey(t.Context(), "secret", "value") })
		stranger := c.AddServer("stranger", agenttest.Address("192.0.2.3"))
		time.Sleep(time.Minute)
		var peers []string
		if err := server.GetJSON(t.Context(), "/v1/status/peers", &peers); err != nil || len(peers) != 1 {
			t.Errorf("the peers are %v, %v", peers, err)
		}
		if _, body, _ := stranger.Do(t.Context(), http.MethodGet, "/v1/kv/secret?raw&stale&token=anonymous", nil); body == "value" {
			t.Error("the other server has the data")
		}
		if err := client.WriteKey(t.Context(), "secret", "next"); err != nil {
			t.Error(err)
		}
	})
}

func TestFollowersApplyTheirOwnRules(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 0, integration.DefaultDeny()...)
		saved, open := saveArchive(t, c, c.Leader()), c.Followers()[0]
		open.Renew(agenttest.HCL(`acl { enabled = false }`))
		c.Eventually("the server without ACLs leads", func() error {
			if c.Leader() == open {
				return nil
			}
			_, body, err := c.Leader().Do(t.Context(), http.MethodPost, "/v1/operator/raft/transfer-leader?id="+open.NodeID(), nil)
			return fmt.Errorf("%s, %v", body, err)
		})
		for i, follower := range c.Followers() {
			for _, request := range [][2]string{
				{"PUT /v1/kv/k", "bad"}, {"PUT /v1/txn", `[{"KV": {"Verb": "set", "Key": "k"}}]`},
				{"PUT /v1/snapshot", saved}, {"POST /v1/operator/raft/transfer-leader", ""},
			} {
				method, path, _ := strings.Cut(request[0], " ")
				for _, token := range []string{"anonymous", integration.UUID(9)} {
					status, body, err := follower.Do(t.Context(), method, path+"?token="+token, strings.NewReader(request[1]))
					if status != http.StatusForbidden && status != http.StatusConflict {
						t.Errorf("%s with the token %s: got %d %s, %v", request[0], token, status, body, err)
					}
				}
			}
			// The other follower has not applied the token's creation when the write arrives.
			fresh := createNamed(t, c.Followers()[1-i], i+1, "fresh", globalManagement)
			follower.Put(t, "/v1/kv/k?token="+fresh.SecretID, "good")
		}
	})
}

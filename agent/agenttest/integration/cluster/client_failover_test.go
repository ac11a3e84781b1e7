package cluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

// failoverTime is how long a request to a silent server may take, in virtual time.
const failoverTime = 2 * time.Second

// A server that stops responding must not make a client agent's reads fail. The agent must try
// other servers within rpc_hold_timeout, and prefer those servers for later reads.
func TestClientAsksAnotherThanSilentServers(t *testing.T) {
	agenttest.Virtual(t, testClientAsksAnotherThanSilentServers)
}

func testClientAsksAnotherThanSilentServers(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 1)
	client := c.Clients[0]
	if err := integration.WriteKey(t, client, "key", "1"); err != nil {
		t.Fatal(err)
	}
	for _, silent := range c.Servers {
		// Silently drop the traffic between the client agent and that server only. Gossip still
		// considers the server alive.
		c.Net.Part([]string{client.Name}, []string{silent.Name})
		for _, query := range []string{"", "&consistent", "&stale"} {
			began := time.Now()
			got, err := integration.ReadKey(t, client, "key", query)
			if took := time.Since(began); err != nil || got != "1" || took > failoverTime {
				t.Errorf("while %s is silent, a read with %q takes %s: %q, %v", silent.Name, query, took, got, err)
			}
		}
		c.Net.Heal()
	}
}

// A write to a server that stops responding may or may not have taken effect. The write must fail
// soon with an error that says so, and later writes must go to another server.
func TestClientWritesElsewhereThanToSilentServers(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testClientWritesElsewhereThanToSilentServers)
}

func testClientWritesElsewhereThanToSilentServers(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 1)
	client := c.Clients[0]
	for _, silent := range c.Servers {
		// Write a few times before the partition, so that the client agent has had recent responses
		// from the server that then goes silent.
		for range 3 {
			if err := integration.WriteKey(t, client, "key", "1"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(300 * time.Millisecond)
		}
		c.Net.Part([]string{client.Name}, []string{silent.Name})
		failed := 0
		for range 5 {
			began := time.Now()
			err := integration.WriteKey(t, client, "key", "2")
			took := time.Since(began)
			if err != nil {
				failed++
				if text := err.Error(); !strings.Contains(text, "server "+silent.Name+" has been unresponsive for") || !strings.Contains(text, "may still take effect, so read it back") {
					t.Errorf("while %s is silent, a write fails with %v", silent.Name, err)
				}
			}
			if took > failoverTime {
				t.Errorf("while %s is silent, a write takes %v: %v", silent.Name, took, err)
			}
		}
		if failed > 1 {
			t.Errorf("while %s is silent, %d writes failed", silent.Name, failed)
		}
		c.Net.Heal()
	}
}

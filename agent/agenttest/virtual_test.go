package agenttest_test

import (
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/internal/testenv"
)

func TestVirtualAgentIsOnlyInMemory(t *testing.T) {
	agenttest.Virtual(t, testVirtualAgentIsOnlyInMemory)
}

func testVirtualAgentIsOnlyInMemory(t *testing.T) {
	a := agenttest.Start(t, agenttest.Etcd(), agenttest.WAN())
	a.PostEtcd(t, "/v3/kv/put", `{"key": "YQ=="}`)
	for _, network := range []string{"udp", "tcp"} {
		if reply, err := a.Exchange(network, new(dns.Msg).SetQuestion("n1.node.consul.", dns.TypeA)); err != nil || len(reply.Answer) != 1 {
			t.Errorf("DNS over %s: %v, %v", network, reply, err)
		}
	}
	a.Put(t, "/v1/kv/a?ttl=30s", "1")
	time.Sleep(time.Minute) // which would never end if the agent waited on a real socket
	if status, _, err := a.Do(t.Context(), "GET", "/v1/kv/a", nil); status != 404 {
		t.Errorf("the key has not expired: %d, %v", status, err)
	}
}

// Faults apply in real time too, where the agents also have real sockets.
func TestNetCutsAndHeals(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	test := func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, agenttest.Reconnect(time.Second), agenttest.HCL(`performance { rpc_hold_timeout = "1s" }`))
		client := c.Clients[0]
		write := func() error { return client.WriteKey(t.Context(), "a", "1") }
		c.Eventually("the client agent writes", write)
		if clear := c.Net.InClear(); len(clear) == 0 || clear[0] != "c1 to s1" {
			t.Errorf("the plaintext connections are %q", clear)
		}
		c.Net.Cut("s1", "c1")
		if write() == nil {
			t.Error("a response crossed the cut")
		}
		c.Net.Mend("c1", "s1")
		c.Eventually("the client agent writes again", write)
	}
	t.Run("virtual", func(t *testing.T) { agenttest.Virtual(t, test) })
	t.Run("real", test)
}

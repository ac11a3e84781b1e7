package simulator

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/internal/testenv"
)

const (
	// farRoundTrip is the longest round trip at which a client agent must work.
	farRoundTrip = 1200 * time.Millisecond
	// deadHostTime is how long a dead host may stay in DNS. It includes gossip's failure detection.
	deadHostTime = 25 * time.Second
	// tunnelPayload is the largest UDP payload that an IPv6 link with an MTU of 1,280 bytes carries.
	tunnelPayload = 1232
	// firewallTime is how long a firewall blocks connections to the leader.
	firewallTime = 40 * time.Second
)

// TestLinks runs histories on links that are slow or work only partly. Unlike the faults of
// TestSimulator, these conditions persist, so the cluster must work in spite of them.
func TestLinks(t *testing.T) {
	testenv.Long(t)
	first := *seedFlag
	if first == 0 {
		first = uint64(time.Now().UnixMicro())
	}
	for n := range uint64(*discoveriesFlag) {
		for name, run := range map[string]func(*history){
			"far": (*history).checkFarAgents, "firewall": (*history).checkFirewalledLeader, "tunnel": (*history).checkTunnel,
		} {
			t.Run(fmt.Sprint(name, "/seed=", first+n), func(t *testing.T) {
				t.Parallel()
				runHistory(t, first+n, run)
			})
		}
	}
}

// checkFarAgents runs client agents that are far from the servers, with TLS and ACLs. Their changes
// must reach DNS, and a host must leave DNS when it dies and return when it restarts.
func (h *history) checkFarAgents() {
	const agents = 3
	ca := certstest.NewAuthority(h.t, "ca")
	own := ca.Issue(h.t, "agent")
	h.tls = fmt.Sprintf(`tls { internal_rpc { ca_file = %q cert_file = %q key_file = %q verify_incoming = true verify_outgoing = true } }`, ca.Cert, own.Cert, own.Key)
	h.with[withACLs] = true
	h.addServers(2, 2, 2)
	h.form()
	for i := range agents {
		for _, s := range h.servers {
			h.network.SetDistance(s.name, h.newClient(i).name, farRoundTrip)
		}
	}
	d := newDiscovery(h, agents)
	for range 10 {
		d.change(pick(d.rand, d.clients...))
	}
	d.awaitModel(d.agents(), catchUpTime)

	_, err := d.request(d.ctx, d.clients[0], "GET /v1/agent/self?token=unknown", "", nil)
	if e, ok := errors.AsType[*statusError](err); !ok || !strings.Contains(e.text, "ACL not found") {
		d.fail("a request with an unknown token got %v, want a denial", err)
	}

	victim, all := pick(d.rand, d.clients...), maps.Clone(d.model)
	crashAll(victim)
	maps.DeleteFunc(d.model, func(id, _ string) bool { return strings.HasPrefix(id, victim.name+"-") })
	d.awaitModel(d.servers, deadHostTime)
	d.model = all
	victim.start()
	d.awaitModel(d.agents(), catchUpTime)
}

// checkFirewalledLeader lets no agent open a connection to the leader, while the leader's own
// connections work. Raft alone would keep that leader, and the followers could forward no write.
func (h *history) checkFirewalledLeader() {
	h.addServers(2, 2, 2)
	h.form()
	d := newDiscovery(h, 2)
	blocked, began := h.leaderOrAny(), time.Now()
	others := slices.DeleteFunc(d.agents(), func(s *server) bool { return s == blocked })
	for _, s := range others {
		h.network.Firewall(s.name, blocked.name, firewallTime)
	}
	for _, c := range d.clients {
		d.configure(c)
		c.reload()
	}
	d.awaitModel(others, firewallTime-5*time.Second)
	sleep(h.ctx, firewallTime-time.Since(began))
	d.awaitModel(d.agents(), catchUpTime)
	h.await("all servers are healthy voters", convergeTime, h.healthy)
}

// checkTunnel drops large datagrams between all agents, and fills gossip's packets with a burst of
// events. The simulated streams have no packets, so the limit does not apply to them.
func (h *history) checkTunnel() {
	const events = 100
	h.addServers(2, 2, 2)
	h.form()
	d := newDiscovery(h, 2)
	for _, from := range d.agents() {
		for _, to := range d.agents() {
			h.network.LimitDatagrams(from.name, to.name, tunnelPayload)
		}
	}
	for i := range events {
		payload := make([]byte, 100+d.rand.IntN(200))
		for j := range payload {
			payload[j] = byte(d.rand.Uint32()) // random, so that compression cannot shrink the packets
		}
		h.awaitRequest(pick(d.rand, d.agents()...), fmt.Sprint("PUT /v1/event/fire/e", i), string(payload))
	}
	for _, s := range d.agents() {
		h.await(s.name+" has all events", catchUpTime, func() error {
			var got []struct{ Name string }
			if _, err := h.request(h.ctx, s, "GET /v1/event/list", "", &got); err != nil || len(got) == events {
				return err
			}
			return fmt.Errorf("it has %d of %d", len(got), events)
		})
	}
	sleep(h.ctx, catchUpTime) // the events were also sent directly, so gossip is still repeating them
	if dropped := h.network.Traffic().Oversized; dropped > 0 {
		h.fail("the tunnel has dropped %d packets of more than %d bytes", dropped, tunnelPayload)
	}
}

package agenttest

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"
)

// WAN opens the WAN gossip port of a server, which is otherwise disabled. The port stays the same
// across restarts.
func WAN() Option { return func(s *settings) { s.wan = true } }

// Datacenter puts an agent in the named datacenter, and implies [WAN]. Its name on a [Net] is
// NODE.DATACENTER.
func Datacenter(name string) Option {
	return func(s *settings) {
		s.datacenter, s.wan = name, true
		HCL(fmt.Sprintf("datacenter = %q", name))(s)
	}
}

// In applies options only to the agents of one datacenter of a [Federation].
func In(datacenter string, options ...Option) Option {
	return func(s *settings) {
		for _, o := range options {
			if s.datacenter == datacenter {
				o(s)
			}
		}
	}
}

// WANAddr returns the address of a server's WAN gossip port.
func (a *Agent) WANAddr() string {
	return fmt.Sprintf("%s:%d", cmp.Or(a.settings.address, loopback), a.settings.wanPort)
}

func (a *Agent) netName() string {
	if a.settings.datacenter == "" {
		return a.Name
	}
	return a.Name + "." + a.settings.datacenter
}

// Federation is a set of datacenters, named dc1, dc2, …, that share one [Net].
type Federation []*Cluster

// StartFederation starts datacenters of equal size one after another, and waits until every server
// knows all other servers through WAN gossip. The datacenters after dc1 have the first server of
// dc1 in retry_join_wan.
func StartFederation(t testing.TB, datacenters, servers, clients int, options ...Option) Federation {
	t.Helper()
	var f Federation
	network := netFor(t, 1)
	for i := range datacenters {
		own := []Option{Datacenter(fmt.Sprintf("dc%d", i+1)), Reconnect(time.Second), HCL(`gossip_wan { gossip_interval = "50ms" }`)}
		if i > 0 {
			own = append(own, HCL(fmt.Sprintf(`retry_join_wan = [%q] retry_interval_wan = "200ms"`, f[0].Servers[0].WANAddr())))
		}
		f = append(f, startCluster(t, network, servers, clients, slices.Concat(own, options)))
	}
	for _, c := range f {
		for _, s := range c.Servers {
			s.AwaitWAN(datacenters * servers)
		}
	}
	return f
}

// AwaitWAN waits until the server lists exactly count WAN members that are alive and advertise a
// cluster ID.
func (a *Agent) AwaitWAN(count int) {
	a.t.Helper()
	Eventually(a.t, fmt.Sprintf("%s lists %d live WAN members", a.netName(), count), func() error {
		var members []struct {
			Name   string
			Status int
			Tags   struct{ Cluster string }
		}
		if err := a.GetJSON(a.t.Context(), "/v1/agent/members?wan=1", &members); err != nil {
			return err
		}
		live := 0
		for _, m := range members {
			if m.Status == 1 && m.Tags.Cluster != "" {
				live++
			}
		}
		if live != count {
			return fmt.Errorf("the members are %v", members)
		}
		return nil
	})
}

// Isolate silently drops all traffic between one datacenter and the others, until [Net.Heal].
func (f Federation) Isolate(datacenter *Cluster) {
	var inside, outside []string
	for _, c := range f {
		for _, a := range c.Agents() {
			if c == datacenter {
				inside = append(inside, a.netName())
			} else {
				outside = append(outside, a.netName())
			}
		}
	}
	datacenter.Net.Part(inside, outside)
}

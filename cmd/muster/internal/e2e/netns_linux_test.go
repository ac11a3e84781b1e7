package e2e

import (
	"flag"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

var netnsTests = flag.Bool("netns", false, "run clusters in network namespaces under network faults; requires root")

const (
	// netnsLimit bounds each wait. Agents try to reach failed members only every half minute.
	netnsLimit = 2 * time.Minute
	// netnsOperations is the number of client operations that show that an agent makes progress.
	netnsOperations = 10
	// netnsFaultTime is the minimum duration of a fault.
	netnsFaultTime = 2 * time.Second
	netnsSettings  = `performance { raft_multiplier = 1 rpc_hold_timeout = "3s" }` + "\n" + agenttest.HolderSettings
)

// netnsCluster is a cluster whose agents each have a network namespace.
type netnsCluster struct {
	*proctest.Cluster
	t          *testing.T
	network    *tunNetwork
	links      map[*proctest.Agent]*tunLink
	datacenter string // empty outside a federation
	load       *agenttest.Load
}

func netnsAddress(host int) netip.Addr { return netip.AddrFrom4([4]byte{10, 99, 0, byte(host)}) }

// newNetnsCluster creates a cluster whose addresses start at netnsAddress(first). It starts nothing.
func newNetnsCluster(t *testing.T, network *tunNetwork, datacenter string, first, servers, clients int) *netnsCluster {
	x := &netnsCluster{Cluster: newCluster(t, servers, clients, netnsSettings), t: t, network: network, datacenter: datacenter,
		links: map[*proctest.Agent]*tunLink{}}
	x.Join, x.Timeout = nil, 2*netnsLimit
	for i, a := range x.Agents() {
		a.Name = datacenter + a.Name
		x.links[a] = network.attach(t, a.Name, datacenter)
		a.Wrapper = []string{"ip", "netns", "exec", x.links[a].namespace}
		a.Ports = proctest.Ports{HTTP: a.Ports.HTTP, DNS: -1, Server: 8300, LAN: 8301, WAN: -1}
		x.setAddress(a, netnsAddress(first+i))
		relay(t, a.Address(), func() (net.Conn, error) { return net.Dial("unix", filepath.Join(a.Dir, "http")) })
		if a.Server {
			x.Join = append(x.Join, netnsAddress(first+i).String())
		}
	}
	return x
}

// setAddress gives a stopped agent a new address, and resets its own settings.
func (x *netnsCluster) setAddress(a *proctest.Agent, address netip.Addr) {
	x.network.move(x.t, x.links[a], address)
	a.HCL = fmt.Sprintf("bind_addr = %q\naddresses { http = \"unix://%s/http\" }\n", address, a.Dir)
}

// relay listens at address, and forwards each TCP connection to a connection from dial, which leads
// into another network namespace.
func relay(t *testing.T, address string, dial func() (net.Conn, error)) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_, _ = to.Close(), from.Close()
	}
	go func() {
		for outside, err := l.Accept(); err == nil; outside, err = l.Accept() {
			if inside, err := dial(); err != nil {
				_ = outside.Close()
			} else {
				go pass(outside, inside)
				go pass(inside, outside)
			}
		}
	}()
}

// startNetnsTrial starts a cluster and its load.
func startNetnsTrial(t *testing.T, servers, clients int) *netnsCluster {
	network, seed := newTUNNetwork(t)
	x := newNetnsCluster(t, network, "", 1, servers, clients)
	x.Start(t)
	x.load = agenttest.StartLoad("n", seed, 2, loadTargets(x.Cluster))
	t.Cleanup(x.load.Stop)
	x.awaitProgress(x.Agents()...)
	return x
}

func (x *netnsCluster) awaitProgress(agents ...*proctest.Agent) {
	x.t.Helper()
	awaitResponses(x.t, recoverLimit, x.load, netnsOperations, agents)
}

// run injects a fault, heals the network and checks that the cluster recovers.
func (x *netnsCluster) run(name string, inject func()) {
	x.t.Helper()
	if x.t.Failed() {
		return
	}
	began := time.Now()
	inject()
	<-time.After(netnsFaultTime)
	x.network.heal()
	x.AwaitHealthy(x.t)
	x.awaitProgress(x.Agents()...)
	x.load.Pause()
	if err := x.load.SameState(x.t.Context()); err != nil {
		x.t.Error(err)
	}
	x.load.Resume()
	x.t.Logf("%s: %s", name, time.Since(began).Round(100*time.Millisecond))
}

// finish checks the history of the load.
func (x *netnsCluster) finish() {
	x.t.Helper()
	x.load.Stop()
	if err := x.load.Finish(); err != nil {
		x.t.Error(err)
	}
	x.t.Log(x.load.History.Summary())
}

// cutOff isolates a group of agents and returns the others.
func (x *netnsCluster) cutOff(group ...*proctest.Agent) (others []*proctest.Agent) {
	others = slices.DeleteFunc(x.Agents(), func(a *proctest.Agent) bool { return slices.Contains(group, a) })
	x.network.partition(group, others)
	return others
}

// These are the faults of TestChaosThreeServers, TestChaosBadNetwork and TestChaosServersSwap in package
// agent, but between processes and through the kernel's network stack.
func TestNetnsThreeServers(t *testing.T) {
	t.Parallel()
	x := startNetnsTrial(t, 3, 1)
	x.run("the leader is cut off", func() {
		old := x.Leader(t)
		others := x.cutOff(old)
		x.Leader(t, old)
		x.awaitProgress(others...)
		if old.IsLeader(t.Context()) {
			t.Errorf("%s leads although it is cut off", old.Name)
		}
	})
	for _, way := range []struct {
		name          string
		leader, sends bool
	}{{"nobody hears the leader", true, true}, {"the leader hears nobody", true, false}, {"nobody hears a follower", false, true}, {"a follower hears nobody", false, false}} {
		x.run(way.name, func() {
			p := x.Followers(x.Leader(t))[0]
			if way.leader {
				p = x.Leader(t)
			}
			others := slices.DeleteFunc(x.Agents(), func(o *proctest.Agent) bool { return o == p })
			for _, o := range others {
				if way.sends {
					x.network.cut(p.Name, o.Name)
				} else {
					x.network.cut(o.Name, p.Name)
				}
			}
			if way.leader {
				x.Leader(t, p)
			}
			x.awaitProgress(others...)
		})
	}
	x.run("a third of all packets is lost", func() {
		x.network.set(0.3, 0)
		x.awaitProgress(x.Agents()...)
	})
	x.run("everything is late", func() {
		x.network.set(0, 200*time.Millisecond)
		x.awaitProgress(x.Agents()...)
	})
	x.run("two servers exchange their addresses, and the third has a new one", func() {
		for _, s := range x.Servers {
			s.Stop(t, syscall.SIGTERM)
			x.setAddress(s, netip.Addr{})
		}
		for i, host := range []int{2, 1, 100} {
			x.setAddress(x.Servers[i], netnsAddress(host))
			x.Servers[i].Start(t)
		}
	})
	x.finish()
}

// TestNetnsFiveServers partitions two of five servers from the others. See also
// TestChaosFiveServers.
func TestNetnsFiveServers(t *testing.T) {
	t.Parallel()
	x := startNetnsTrial(t, 5, 1)
	x.run("a minority with the leader and the client agent", func() {
		leader := x.Leader(t)
		other := x.Followers(leader)[0]
		others := x.cutOff(leader, other, x.Clients[0])
		x.Leader(t, leader, other)
		x.awaitProgress(others...)
	})
	x.run("a minority without the leader", func() {
		x.awaitProgress(x.cutOff(x.Followers(x.Leader(t))[:2]...)...)
	})
	x.finish()
}

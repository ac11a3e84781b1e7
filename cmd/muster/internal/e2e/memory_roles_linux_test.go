package e2e

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// role is the position in a cluster of the agent that receives a load. A request at a follower or a
// client agent can also pass between agents, where the limits of the HTTP API do not apply.
type role struct {
	name             string
	servers, clients int // the smallest cluster that has the role
}

var (
	leaderRole   = role{"leader", 1, 0}
	followerRole = role{"follower", 2, 0}
	clientRole   = role{"client agent", 1, 1}
)

// forEachRole runs test as a subtest for each role.
func forEachRole(t *testing.T, test func(t *testing.T, via role)) {
	for _, via := range []role{leaderRole, followerRole, clientRole} {
		t.Run(via.name, func(t *testing.T) { test(t, via) })
	}
}

// newCluster returns the smallest cluster that has the role, and starts nothing.
func (r role) newCluster(t *testing.T, hcl string) *proctest.Cluster {
	if r.servers == 1 { // a single server cannot lose its quorum under load, so it may elect itself quickly
		return newFastCluster(t, r.servers, r.clients, hcl)
	}
	return newCluster(t, r.servers, r.clients, hcl)
}

// agentOf returns an agent of a running cluster that has the role.
func (r role) agentOf(t *testing.T, c *proctest.Cluster) *proctest.Agent {
	switch r {
	case clientRole:
		return c.Clients[0]
	case followerRole:
		return c.Followers(c.Leader(t))[0]
	}
	return c.Leader(t)
}

// defaultCollector is the environment that gives an agent the default settings of the garbage
// collector, whatever the test's own settings are.
var defaultCollector = []string{"GOGC=", "GOMEMLIMIT="}

// startCapped starts an agent, which dies if it allocates more than memoryCap bytes.
func startCapped(t *testing.T, a *proctest.Agent) {
	a.Env = defaultCollector
	a.Start(t)
	if err := unix.Prlimit(a.Pid(), unix.RLIMIT_DATA, &unix.Rlimit{Cur: memoryCap, Max: memoryCap}, nil); err != nil {
		t.Fatal(err)
	}
}

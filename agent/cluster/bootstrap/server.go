package bootstrap

import (
	"context"
	"sync"
)

// server runs the protocol by which the servers with the same bootstrap_expect agree on an initial
// Raft configuration. DESIGN.md has an example.
//
// The servers may see different members for a while. The server with the lowest ID therefore
// proposes the servers that it sees, and the configuration is installed only after every server in
// it has promised it. A server promises only the configuration that it sees itself, and holds one
// promise at a time, which survives restarts. Two configurations that share a server therefore
// never both form a cluster.
//
// A server replaces its promise only if the promised proposal is dead, which means that it can no
// longer form a cluster. Ballots establish that, as in Paxos. Each proposal has a higher ballot
// than all that its proposer has seen, and a server that has prepared for a ballot accepts no lower
// one. A proposal is dead in either of these cases:
//
//   - One of its servers never promised it, and now never will.
//   - So many of its servers are part of the new proposal that the remaining ones are no quorum.
//
// The second case holds only if those servers really accept the new proposal. Each server therefore
// remembers the proposals that it has abandoned, and every later proposal must show again that they
// are dead.
//
// A server with a new data directory has forgotten its promises, so its response proves nothing
// about earlier proposals. As a result of these rules, failed servers block the others only if they
// may already have formed a cluster.
type server struct {
	id             string
	expects        int // bootstrap_expect, or 0; see [server.expected]
	visibleServers func() visible
	ask            func(ctx context.Context, id string, r request) (response, error)
	node           raftNode
	logBootstrap   func(servers string) // logs that a cluster is being bootstrapped
	// woken is sent a value when this server should make its next attempt to bootstrap at once,
	// instead of waiting for the next interval.
	woken chan struct{}

	// mu is held while the stored bootstrap promise is checked and replaced, and while a Raft
	// configuration is installed.
	mu sync.Mutex
}

// raftNode is the part of the Raft node that the bootstrap protocol uses.
type raftNode interface {
	// Voters returns the IDs of the voters in the Raft configuration.
	Voters() []string
	LastIndex() uint64
	// Nonce identifies the Raft directory of a server that has never been part of a cluster.
	Nonce() string
	Promise() []byte
	KeepPromise([]byte) error
	// BootstrapServers installs the initial Raft configuration. It returns false if the server
	// already has one.
	BootstrapServers(ids []string) (bool, error)
}

// visible classifies the live servers of the datacenter, as one server sees them.
type visible struct {
	// expecting has the sorted IDs of the servers that would bootstrap together: those with the
	// same bootstrap_expect and, if they are too few, those without the setting.
	expecting  []string
	others     []string // IDs of all other servers
	soloServer string   // the name of a server in bootstrap mode, if there is one
	disagrees  string   // describes the servers with a different bootstrap_expect
	adopted    int      // bootstrap_expect taken from others, if this server has none
}

// expected returns the number of servers that must bootstrap together. If it is less than 2, this
// server neither proposes nor accepts a configuration.
func (s *server) expected(sees visible) int { return max(s.expects, sees.adopted) }

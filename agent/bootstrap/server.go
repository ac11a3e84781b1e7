package bootstrap

import (
	"context"
	"sync"
)

// server makes the first configuration of a cluster together with other servers that
// expect the same number of them. They may see different servers for a while, so the one
// with the lowest ID proposes all that it sees, and the configuration is made when every
// server in it has promised it: each keeps one promise, over restarts, and only promises
// what it sees itself. Two configurations that have a server in common are therefore never
// both made.
//
// A server replaces a promise only if what it was for can not come about any more. It knows
// that by ballots, as in Paxos: each proposal has a higher one than all that were seen, and
// a server that was asked to prepare for a ballot accepts no lower one. A proposal is dead
// when one of its servers never promised it and will not, or when those of its servers that
// are asked for their promise now leave too few to elect anybody in it. The latter holds
// only if they do promise, so each server remembers what it gave up, and that has to be
// dead for each later proposal as well. A server that lost its memory of a promise, by
// which its data directory is another one, proves nothing. So servers that die never keep
// others from beginning, unless they may be a cluster by now.
type server struct {
	id             string
	expects        int // how many servers begin; see [server.expected]
	visibleServers func() visible
	ask            func(ctx context.Context, id string, r request) (response, error)
	node           raftNode
	logBootstrap   func(servers string) // tells the log that a cluster begins
	// woken is sent a value when there is a reason to try again at once.
	woken chan struct{}

	// mu is held while the promise is compared and replaced, and while a configuration is
	// made.
	mu sync.Mutex
}

// raftNode is what a server needs of Raft.
type raftNode interface {
	// Voters lists the voters of the configuration.
	Voters() []string
	LastIndex() uint64
	// Nonce names the Raft folder of a server that was never part of a cluster.
	Nonce() string
	Promise() []byte
	KeepPromise([]byte) error
	// BootstrapServers makes the first configuration, and reports false if there is one.
	BootstrapServers(ids []string) (bool, error)
}

// visible is what a server sees of the servers that live, in its datacenter.
type visible struct {
	expecting  []string // IDs of those that expect as many as it does, or make up that number; sorted
	others     []string // IDs of all other servers
	soloServer string   // the name of one that begins alone, if there is one
	disagrees  string   // which others expect another number, and which
	adopted    int      // the number that a server without its own takes from the others
}

// expected returns how many servers begin. With less than 2, this one proposes and promises nothing.
func (s *server) expected(sees visible) int { return max(s.expects, sees.adopted) }

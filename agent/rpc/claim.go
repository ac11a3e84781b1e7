package rpc

import (
	"errors"
	"sync"
)

// errOtherCluster ends a connection that was accepted before this server knew its cluster.
var errOtherCluster = errors.New("this server has joined another cluster than the caller's")

// claim reserves a server without a cluster ID for the first cluster that connects with Raft, for as long as it has such
// a connection. Two leaders that have both added the server would otherwise mix their logs there, and depose each other.
type claim struct {
	mu      sync.Mutex
	cluster [16]byte
	conns   int
}

// acquire counts a connection of a cluster, unless another holds the claim.
func (c *claim) acquire(cluster [16]byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conns > 0 && c.cluster != cluster {
		return false
	}
	c.cluster = cluster
	c.conns++
	return true
}

func (c *claim) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.conns--
}

// Read fails once the connection is known to be from another cluster.
func (c *acceptedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.foreign != nil && c.foreign() {
		_ = c.Close()
		return 0, errOtherCluster
	}
	return n, err
}

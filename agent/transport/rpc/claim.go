package rpc

import (
	"errors"
	"sync"
)

// errOtherCluster closes a connection that was accepted before this server knew its cluster ID,
// once the peer turns out to belong to another cluster.
var errOtherCluster = errors.New("this server has joined another cluster than the caller's")

// claim ensures that a server without a cluster ID accepts Raft connections from only one cluster
// at a time. It reserves the server for the first cluster that connects. The reservation lasts
// while that cluster has such a connection. Without it, the leaders of two clusters that have both
// added the server would mix their logs on it, and depose each other.
type claim struct {
	mu      sync.Mutex
	cluster [16]byte
	conns   int
}

// acquire counts a Raft connection from cluster. It returns false if another cluster already has a
// Raft connection to this server.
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

// Read reads from the connection. It closes the connection and fails once the peer is known to
// belong to another cluster.
func (c *acceptedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.foreign != nil && c.foreign() {
		_ = c.Close()
		return 0, errOtherCluster
	}
	return n, err
}

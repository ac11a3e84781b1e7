package listen

import (
	"net"
	"net/netip"
	"sync"
)

// Counter counts the open connections of each client, by whatever tells clients apart.
// The zero value is ready. Its methods may be called from any goroutine.
type Counter[Client comparable] struct {
	mu   sync.Mutex
	open map[Client]int
}

// Add counts one more connection of a client, unless it has limit of them already. A
// limit of zero or below is none.
func (c *Counter[Client]) Add(client Client, limit int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if limit > 0 && c.open[client] >= limit {
		return false
	}
	if c.open == nil {
		c.open = map[Client]int{}
	}
	c.open[client]++
	return true
}

// Remove takes back one Add.
func (c *Counter[Client]) Remove(client Client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[client]--
	if c.open[client] == 0 {
		delete(c.open, client)
	}
}

// ClientAddr returns the IP address that a connection comes from. It is the zero one,
// which is not valid, for connections without an address, as on a Unix socket.
func ClientAddr(conn net.Conn) netip.Addr {
	if tcp, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr().Unmap().WithZone("")
	}
	return netip.Addr{}
}

// AfterClose returns conn with a function that is called once, when conn was closed.
func AfterClose(conn net.Conn, closed func()) net.Conn {
	return &countedConn{Conn: conn, closed: closed}
}

type countedConn struct {
	net.Conn
	once   sync.Once
	closed func()
}

// NetConn returns the underlying connection.
func (c *countedConn) NetConn() net.Conn { return c.Conn }

// Close closes the connection. It may be called more than once.
func (c *countedConn) Close() error {
	defer c.once.Do(c.closed)
	return c.Conn.Close()
}

// CloseWrite ends what is sent, if the connection can.
func (c *countedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

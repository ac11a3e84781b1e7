package listen

import (
	"net"
	"net/netip"
	"sync"
)

// Counter counts the open connections of each client. Client is any key that identifies a client,
// such as its IP address. The zero value is ready to use, and the methods are safe for concurrent
// use.
type Counter[Client comparable] struct {
	mu   sync.Mutex
	open map[Client]int
}

// Add counts a new connection of client and returns true, unless the client already has limit
// connections. A limit of zero or less means unlimited.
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

// Remove records that a connection counted by a successful Add has closed.
func (c *Counter[Client]) Remove(client Client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[client]--
	if c.open[client] == 0 {
		delete(c.open, client)
	}
}

// ClientAddr returns the remote IP address of a TCP connection. For other connections, such as
// those on a Unix socket, it returns the zero address.
func ClientAddr(conn net.Conn) netip.Addr {
	if tcp, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr().Unmap().WithZone("")
	}
	return netip.Addr{}
}

// AfterClose wraps conn so that closed is called once, after the connection is first closed.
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

// CloseWrite shuts down the writing side, if the underlying connection supports that.
func (c *countedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

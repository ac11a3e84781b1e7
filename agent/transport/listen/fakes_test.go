package listen

import (
	"cmp"
	"net"
	"testing"
)

// acceptAll returns a channel that receives each connection that l accepts, until l is closed.
func acceptAll(l net.Listener) <-chan net.Conn {
	conns := make(chan net.Conn, 100)
	go func() {
		defer close(conns)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			conns <- c
		}
	}()
	return conns
}

func listenLocal(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func dial(t *testing.T, l net.Listener) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// unlimited is a Limiter that admits every connection.
type unlimited struct{}

func (unlimited) Listen(l net.Listener) net.Listener { return l }
func (unlimited) SetLimit(int)                       {}
func (unlimited) LastRefusal() RefusedConn           { return RefusedConn{} }

// open opens s without a limit of HTTP connections.
func (s *Sockets) open(c Config) error {
	c.HTTPLimiter, c.Files = unlimited{}, cmp.Or(c.Files, NewFileBudget(0))
	c.Inherited = cmp.Or(c.Inherited, new(Inherited))
	return s.Open(c)
}

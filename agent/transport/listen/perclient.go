package listen

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"
)

// limitedListener limits the number of open connections from each client address. It counts
// connections even without a limit, so that a limit can be set later.
type limitedListener struct {
	net.Listener
	open  Counter[netip.Addr]
	admit func(netip.Addr) (done func(), err error) // see [Config.AdmitHTTP]

	mu       sync.Mutex
	limit    int                   // zero or less means unlimited
	refused  map[net.Conn]struct{} // connections that are being sent a 429
	last     Refusal
	closed   bool
	refusals sync.WaitGroup
	// secure performs the TLS handshake with a refused client, so that the client can read the 429
	// response. It is nil for a plaintext listener.
	secure    func(net.Conn) (net.Conn, error)
	closeOnce sync.Once
	closeErr  error
}

func limitPerClient(l net.Listener, limit int) *limitedListener {
	return &limitedListener{Listener: l, limit: limit, refused: map[net.Conn]struct{}{}}
}

// Accept waits for the next connection of a client that is within its limit.
func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		client := ClientAddr(c)
		if !client.IsValid() {
			return c, nil
		}
		done, err := l.count(client)
		if err == nil {
			return AfterClose(c, done), nil
		}
		l.refuse(c, err)
	}
}

// count counts a new connection of client, or returns an error if the connection must be refused.
// The caller must call done when the connection is closed.
func (l *limitedListener) count(client netip.Addr) (done func(), err error) {
	l.mu.Lock()
	limit := l.limit
	l.mu.Unlock()
	if !l.open.Add(client, limit) {
		return nil, fmt.Errorf("this address already has %d open connections, the limit set by limits.http_max_conns_per_client", limit)
	}
	closed := func() {}
	if l.admit != nil {
		if closed, err = l.admit(client); err != nil {
			l.open.Remove(client)
			return nil, err
		}
	}
	return func() {
		closed()
		l.open.Remove(client)
	}, nil
}

// setLimit changes the per-client limit. It does not close existing connections.
func (l *limitedListener) setLimit(limit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.limit = limit
}

// Close closes the listener, and the connections that are being refused. Accepted connections stay
// open. It may be called more than once.
func (l *limitedListener) Close() error {
	l.closeOnce.Do(func() {
		l.closeErr = l.Listener.Close()
		l.mu.Lock()
		l.closed = true
		for c := range l.refused {
			_ = c.Close()
		}
		l.mu.Unlock()
		l.refusals.Wait()
	})
	return l.closeErr
}

// refuse sends a client the reason for its refusal, on a new goroutine.
func (l *limitedListener) refuse(c net.Conn, reason error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = Refusal{time.Now(), ClientAddr(c), reason}
	if l.closed || len(l.refused) == maxRefusals {
		_ = c.Close()
		return
	}
	l.refused[c] = struct{}{}
	l.refusals.Go(func() {
		to, err := c, error(nil)
		if l.secure != nil {
			to, err = l.secure(c)
		}
		if err == nil {
			sendRefusal(to, reason)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.refused, c)
	})
}

// sendRefusal sends an HTTP 429 response on c, whatever the request is, and closes c.
//
// It first waits briefly for the request, because HTTP clients treat an unsolicited response as a
// protocol error. After responding, it reads until the client closes. Closing with unread data
// would reset the connection, and the client could lose the response.
func sendRefusal(c net.Conn, reason error) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(refusalPause))
	_, _ = c.Read(make([]byte, 1))
	_ = c.SetDeadline(time.Now().Add(refusalLimit))
	text := reason.Error() + "\n"
	if _, err := fmt.Fprintf(c, "HTTP/1.1 429 Too Many Requests\r\nContent-Type: text/plain\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s", len(text), text); err != nil {
		return
	}
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
	_, _ = io.CopyN(io.Discard, c, refusalBytes)
}

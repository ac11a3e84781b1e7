package listen

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/certs"
)

// Handshake begins TLS on a connection that came in. If that fails, it closes the
// connection, and the error says in words what is wrong. It ends when ctx does. How long
// its messages may be is bounded by the library.
func Handshake(ctx context.Context, conn net.Conn, c *tls.Config) (*tls.Conn, error) {
	late := &lateAlert{Conn: conn}
	secure := tls.Server(late, c)
	err := secure.HandshakeContext(ctx)
	late.over = true
	if err == nil {
		return secure, nil
	}
	if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil && isHTTP(string(plain.RecordHeader[:])) {
		_, _ = io.WriteString(conn, "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\nthis port requires HTTPS: the URL must begin with https://\n")
	}
	linger(ctx, conn)
	return nil, certs.Explain(err)
}

// encryptedRecord is the first byte of what is sent encrypted by TLS 1.3.
const encryptedRecord = 23

// lateAlert holds back the alert that ends a handshake by TLS 1.3. By then the client takes
// the connection for good, and sends its first request. Clients of HTTP/2 drop an alert that
// comes before that, and say only that there is no connection.
type lateAlert struct {
	net.Conn
	over bool // the handshake is over
}

// NetConn returns the underlying connection.
func (c *lateAlert) NetConn() net.Conn { return c.Conn }

// Write sends b.
func (c *lateAlert) Write(b []byte) (int, error) {
	// An encrypted alert has a header of 5 bytes, 2 bytes of its own, its type, and a tag
	// of 16 bytes (RFC 8446 §5.2). What else a handshake sends is longer.
	if !c.over && len(b) == 5+2+1+16 && b[0] == encryptedRecord {
		time.Sleep(alertDelay)
	}
	return c.Conn.Write(b)
}

// isHTTP reports whether the first bytes of a connection are those of a request in the clear.
func isHTTP(begin string) bool {
	for _, method := range []string{"GET /", "PUT /", "POST ", "HEAD ", "DELET", "OPTIO"} {
		if strings.HasPrefix(begin, method) {
			return true
		}
	}
	return false
}

// linger closes a connection after the other side has had time to read why. Data that
// nobody has read would reset the connection, and lose the reason.
func linger(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	_ = conn.SetDeadline(time.Now().Add(refusalLimit))
	if half, ok := conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, conn, refusalBytes)
	}
}

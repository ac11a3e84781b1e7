package listen

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/certs"
)

// Handshake performs the server side of a TLS handshake on conn. Canceling ctx aborts it. If the
// handshake fails, Handshake closes conn and returns an error that explains the cause. The
// crypto/tls package limits the size of handshake messages.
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

// encryptedRecord is the record type, and thus the first byte, of every encrypted TLS 1.3 record.
const encryptedRecord = 23

// lateAlert is a connection that delays the alert with which a server rejects a TLS 1.3 handshake.
//
// In TLS 1.3, the client considers the handshake complete before the server has checked the
// client's certificate, and goes on to send its first request. HTTP/2 clients discard an alert that
// arrives before that request, and report only a missing connection. The delay lets them report the
// real reason.
type lateAlert struct {
	net.Conn
	over bool // the handshake is over
}

// NetConn returns the underlying connection.
func (c *lateAlert) NetConn() net.Conn { return c.Conn }

// Write writes b, after a delay if b is an encrypted alert during the handshake.
func (c *lateAlert) Write(b []byte) (int, error) {
	// Recognize an encrypted alert by its length: a 5-byte header, the 2-byte alert, 1 byte for the
	// content type, and a 16-byte tag (RFC 8446 §5.2). Other encrypted handshake records are
	// longer.
	if !c.over && len(b) == 5+2+1+16 && b[0] == encryptedRecord {
		time.Sleep(alertDelay)
	}
	return c.Conn.Write(b)
}

// isHTTP reports whether the first five bytes of a connection look like a plaintext HTTP request.
func isHTTP(begin string) bool {
	methods := []string{"GET /", "PUT /", "POST ", "HEAD ", "DELET", "OPTIO"}
	return slices.ContainsFunc(methods, func(method string) bool { return strings.HasPrefix(begin, method) })
}

// linger closes conn after giving the peer time to read the error that was just sent. It discards
// incoming data meanwhile, because closing a socket with unread data resets the connection, and the
// peer could lose the error.
func linger(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	_ = conn.SetDeadline(time.Now().Add(refusalLimit))
	if half, ok := conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, conn, refusalBytes)
	}
}

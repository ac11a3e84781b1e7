package check

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"

	"golang.org/x/net/http2"

	"github.com/muster-sd/muster/health"
)

// h2PingChecker sends an HTTP/2 ping. It uses either TLS, or plain text without an upgrade from
// HTTP/1 ("prior knowledge").
type h2PingChecker struct {
	address string
	dial    func(ctx context.Context, network, address string) (net.Conn, error)
	limit   int
}

func newH2PingChecker(d *Definition, base *tls.Config, limit int) *h2PingChecker {
	c := &h2PingChecker{address: d.H2PING, dial: dial, limit: limit}
	if d.H2PingUseTLS {
		config := tlsConfig(d, base)
		config.NextProtos = []string{http2.NextProtoTLS}
		c.dial = dialTLS(config, c.address)
	}
	return c
}

func (c *h2PingChecker) check(ctx context.Context) result {
	conn, err := c.dial(ctx, "tcp", c.address)
	if err != nil {
		return unreachableResult(fmt.Errorf("Failed to dial to %s: %w", c.address, err), c.limit)
	}
	defer conn.Close()
	defer interruptOnDone(ctx, conn)()
	err = ping(conn)
	if secure, ok := conn.(*tls.Conn); ok && err != nil {
		// Look at the negotiated protocol only after the ping has failed, to explain the failure.
		// Some servers support HTTP/2 without announcing it through ALPN.
		if got := secure.ConnectionState().NegotiatedProtocol; got != http2.NextProtoTLS {
			err = fmt.Errorf("the peer negotiated %q over TLS, not %q: %w", got, http2.NextProtoTLS, err)
		}
	}
	if err != nil {
		return unreachableResult(fmt.Errorf("HTTP2 ping failed: %w", err), c.limit)
	}
	return result{status: health.Passing, output: "HTTP2 ping was successful"}
}

// pingData identifies the response to our ping.
var pingData = [8]byte{'m', 'u', 's', 't', 'e', 'r', '?', '!'}

// ping opens an HTTP/2 connection (RFC 9113, section 3.4) and waits for the response
// to one ping.
func ping(conn io.ReadWriter) error {
	if _, err := io.WriteString(conn, http2.ClientPreface); err != nil {
		return err
	}
	framer := http2.NewFramer(conn, conn)
	framer.SetMaxReadFrameSize(MaxFrame)
	if err := framer.WriteSettings(); err != nil {
		return err
	}
	if err := framer.WritePing(false, pingData); err != nil {
		return err
	}
	for first := true; ; first = false {
		frame, err := framer.ReadFrame()
		if err != nil {
			return err
		}
		switch frame := frame.(type) {
		case *http2.SettingsFrame:
			if frame.IsAck() {
				continue
			}
			if err := framer.WriteSettingsAck(); err != nil {
				return err
			}
		case *http2.PingFrame:
			// The server's first frame must be SETTINGS, so a ping response does not count as the
			// first frame.
			if frame.IsAck() && frame.Data == pingData && !first {
				return framer.WriteGoAway(0, http2.ErrCodeNo, nil)
			}
		case *http2.GoAwayFrame:
			return fmt.Errorf("the peer sent GOAWAY: %v", frame.ErrCode)
		}
		if _, ok := frame.(*http2.SettingsFrame); first && !ok {
			return fmt.Errorf("the peer's first frame is %v, not SETTINGS", frame.Header().Type)
		}
	}
}

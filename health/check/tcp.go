package check

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"

	"github.com/muster-sd/muster/health"
)

// tcpChecker opens a TCP connection and closes it.
type tcpChecker struct {
	address string
	label   string // "TCP" or "TCP+TLS", for the output
	dial    func(ctx context.Context, network, address string) (net.Conn, error)
	limit   int
}

func newTCPChecker(d *Definition, base *tls.Config, limit int) *tcpChecker {
	c := &tcpChecker{address: d.TCP, label: "TCP", dial: dial, limit: limit}
	if d.TCPUseTLS {
		c.label = "TCP+TLS"
		c.dial = dialTLS(tlsConfig(d, base), c.address)
	}
	return c
}

func (c *tcpChecker) check(ctx context.Context) result {
	conn, err := c.dial(ctx, "tcp", c.address)
	if err != nil {
		return unreachableResult(err, c.limit)
	}
	conn.Close()
	return result{status: health.Passing, output: fmt.Sprintf("%s connect %s: Success", c.label, c.address)}
}

package check

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/muster-sd/muster/agent/errno"
	"github.com/muster-sd/muster/health"
)

// udpChecker sends an empty datagram. It passes if there is no reply, because many
// UDP services ignore such a datagram. It fails if the datagram cannot be sent or
// the port is closed, at every address of the host.
type udpChecker struct {
	address string
	limit   int
}

func (c *udpChecker) check(ctx context.Context) result {
	host, port, _ := net.SplitHostPort(c.address) // the dial reports an error
	if host == "" || dialerOf(ctx).fake != nil {
		return c.send(ctx, c.address)
	}
	// A dial would stop at the first address, because it sends nothing.
	ips, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		return unreachableResult(&net.OpError{Op: "dial", Net: "udp", Err: err}, c.limit)
	}
	return c.sendToEach(ctx, ips, port)
}

// sendToEach returns the first success, or else the first rejection, or else the first failure.
func (c *udpChecker) sendToEach(ctx context.Context, ips []string, port string) (failure result) {
	for i, ip := range ips {
		r := c.send(ctx, net.JoinHostPort(ip, port))
		if r.status == health.Passing {
			return r
		}
		if i == 0 || (failure.unreachable && !r.unreachable) {
			failure = r
		}
	}
	return failure
}

func (c *udpChecker) send(ctx context.Context, address string) result {
	conn, err := dial(ctx, "udp", address)
	if err != nil {
		return unreachableResult(err, c.limit)
	}
	defer conn.Close()
	defer interruptOnDone(ctx, conn)()
	if _, err := conn.Write(nil); err != nil {
		return unreachableResult(err, c.limit)
	}
	// On Windows, reading a part of a longer reply is an error.
	if _, err := conn.Read(make([]byte, MaxUDPRead)); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) && !errno.Is(err, syscall.EMSGSIZE) {
		return errorResult(err, c.limit) // final, because a host that is cut off would see a success
	}
	return result{status: health.Passing, output: fmt.Sprintf("UDP connect %s: Success", c.address)}
}

// interruptOnDone interrupts reads and writes on conn when ctx ends, until the
// returned function is called.
func interruptOnDone(ctx context.Context, conn net.Conn) (release func() bool) {
	return context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
}

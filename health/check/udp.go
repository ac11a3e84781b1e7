package check

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/sys/errno"
)

// udpChecker sends an empty datagram. It passes even if there is no reply, because many UDP
// services ignore such a datagram. It fails only if, at every address of the host, the datagram
// cannot be sent or the port is closed.
type udpChecker struct {
	address string
	limit   int
}

func (c *udpChecker) check(ctx context.Context) result {
	host, port, _ := net.SplitHostPort(c.address) // if the address is invalid, the dial reports that
	if host == "" || dialerOf(ctx).fake != nil {
		return c.send(ctx, c.address)
	}
	// Resolve the name here, to try each address. Dialing the name would always use the first
	// address, because a UDP dial sends nothing and so cannot notice a closed port.
	ips, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		return unreachableResult(&net.OpError{Op: "dial", Net: "udp", Err: err}, c.limit)
	}
	return c.sendToEach(ctx, ips, port)
}

// sendToEach probes the addresses in turn, and returns the first success. If all fail, it prefers
// the first failure in which the host has responded, such as a closed port, to the first failure of
// any kind.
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
	// Ignore EMSGSIZE, which Windows returns if the reply is longer than the buffer.
	if _, err := conn.Read(make([]byte, MaxUDPRead)); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, errno.MessageTooLong) {
		// Do not mark this failure as unreachable, which would make other servers confirm it. A UDP
		// check counts a missing reply as a success, so the failure cannot be caused by this host
		// being cut off from the network.
		return errorResult(err, c.limit)
	}
	return result{status: health.Passing, output: fmt.Sprintf("UDP connect %s: Success", c.address)}
}

// interruptOnDone interrupts reads and writes on conn when ctx ends, until the
// returned function is called.
func interruptOnDone(ctx context.Context, conn net.Conn) (release func() bool) {
	return context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
}

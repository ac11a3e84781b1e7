package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/sys/errno"
)

const latency = time.Millisecond

// pair is two hosts, with a stream from a to b and a datagram socket on each.
type pair struct {
	*Network
	t          *testing.T
	a, b       *Host
	near, far  net.Conn
	send, recv net.Conn
}

func withPair(t *testing.T, run func(*testing.T, *pair)) {
	synctest.Test(t, func(t *testing.T) {
		n, addr := New(1, latency), netip.MustParseAddr("10.0.0.1")
		p := &pair{Network: n, t: t, a: n.Host("a", addr), b: n.Host("b", addr)}
		l, packets, err := p.b.ListenBoth(80)
		if err != nil {
			t.Fatal(err)
		}
		p.recv = &connectedPacketConn{PacketConn: packets}
		if p.send, err = p.a.Dial(t.Context(), "udp", "10.0.0.1:80"); err != nil {
			t.Fatal(err)
		}
		if p.near, err = p.a.DialTCP(t.Context(), "10.0.0.1:80"); err != nil {
			t.Fatal(err)
		}
		if p.far, err = l.Accept(); err != nil {
			t.Fatal(err)
		}
		run(t, p)
	})
}

// read waits up to a minute for data.
func read(c net.Conn) (string, time.Duration, error) {
	began, b := time.Now(), make([]byte, 16)
	_ = c.SetReadDeadline(began.Add(time.Minute))
	n, err := c.Read(b)
	return string(b[:n]), time.Since(began), err
}

func (p *pair) write(c net.Conn, data string) {
	p.t.Helper()
	if _, err := io.WriteString(c, data); err != nil {
		p.t.Fatal(err)
	}
}

func (p *pair) expect(c net.Conn, want string, after time.Duration, wantErr error) {
	p.t.Helper()
	if got, took, err := read(c); got != want || took != after || !errors.Is(err, wantErr) {
		p.t.Errorf("read %q, %v after %v; want %q, %v after %v", got, err, took, want, wantErr, after)
	}
}

func TestStreamEndsAfterItsData(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.write(p.near, "request")
		_ = p.near.(*Conn).CloseWrite()
		p.expect(p.far, "request", latency, nil)
		p.expect(p.far, "", 0, io.EOF)
		p.write(p.far, "response")
		_ = p.far.Close()
		p.expect(p.near, "response", latency, nil)
		p.expect(p.near, "", 0, io.EOF)
		p.expect(p.far, "", 0, net.ErrClosed)
		if b, _ := p.near.(*Conn).FirstByte(); b != 'r' || len(p.Conns()) != 1 {
			t.Errorf("the first byte is %q, and %d ends are open", b, len(p.Conns()))
		}
	})
}

func TestCutHoldsStreamsAndLosesDatagrams(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.Cut("a", "b")
		p.write(p.near, "held")
		p.write(p.send, "lost")
		p.write(p.far, "back")
		p.expect(p.near, "back", latency, nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := p.a.DialTCP(ctx, "10.0.0.1:80"); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a dial across a cut returned %v", err)
		}
		time.AfterFunc(time.Second, func() { p.Mend("a", "b") })
		p.expect(p.far, "held", time.Second, nil)
		p.expect(p.recv, "", time.Minute, os.ErrDeadlineExceeded)

		p.CutFor("a", "b", time.Second)
		p.write(p.near, "held")
		if _, took, err := read(p.far); err != nil || took < time.Second || took > time.Second+Retransmission {
			t.Errorf("a cut of one second held a stream for %v: %v", took, err)
		}
	})
}

func TestStallResetAndKill(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.far.(*Conn).Stall(time.Second)
		p.write(p.near, "late")
		p.expect(p.far, "late", time.Second, nil)
		p.write(p.near, "lost")
		p.near.(*Conn).Reset()
		p.expect(p.far, "", 0, errno.Reset)
	})
	withPair(t, func(t *testing.T, p *pair) {
		if _, err := p.a.Listen(80); !errors.Is(err, errno.AddressInUse) {
			t.Errorf("listening on a used port returned %v", err)
		}
		p.b.Kill(time.Second)
		p.expect(p.near, "", time.Second, io.EOF)
		if _, err := p.a.DialTCP(t.Context(), "10.0.0.1:80"); !errors.Is(err, errno.Refused) {
			t.Errorf("dialing a dead host returned %v", err)
		}
		if _, _, err := p.a.ListenBoth(80); err != nil {
			t.Errorf("the port of a dead host is not free: %v", err)
		}
	})
}

func TestFreezeHidesTheEndOfAStream(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.b.Freeze()
		_ = p.near.Close()
		p.expect(p.far, "", time.Minute, os.ErrDeadlineExceeded)
	})
}

func TestConditions(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.Change(func(c *Conditions) { *c = Conditions{Delay: time.Second, Duplication: 1, Stall: 1} })
		p.write(p.send, "twice")
		p.expect(p.recv, "twice", time.Second+latency, nil)
		p.expect(p.recv, "twice", 0, nil)
		p.write(p.near, "resent")
		p.expect(p.far, "resent", time.Second+latency+15*resendData, nil)

		p.Change(func(c *Conditions) { c.Loss = 1 })
		p.write(p.send, "lost")
		observer, _ := p.Observer(p.a.addr).Dial(t.Context(), "udp", "10.0.0.1:80")
		p.write(observer, "exempt")
		p.expect(p.recv, "exempt", latency, nil)
		p.expect(p.recv, "", time.Minute, os.ErrDeadlineExceeded)

		p.Heal()
		p.write(p.near, "healed")
		p.expect(p.far, "healed", latency, nil)
	})
}

func TestJitterReordersOnlyDatagrams(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.Change(func(c *Conditions) { c.Jitter = time.Second })
		var stream, datagrams []string
		for _, digit := range "0123456789" {
			p.write(p.near, string(digit))
			p.write(p.send, string(digit))
		}
		for range 10 {
			s, _, _ := read(p.far)
			d, _, _ := read(p.recv)
			stream, datagrams = append(stream, s), append(datagrams, d)
		}
		if slices.IsSorted(datagrams) || !slices.Equal(stream, slices.Sorted(slices.Values(datagrams))) {
			t.Errorf("the stream delivered %q and the socket %q", stream, datagrams)
		}
	})
}

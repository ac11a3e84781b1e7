package check

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/sys/errno"
)

// container is a target whose name resolves to an address only while it runs. It is also the [PortProber].
type container struct {
	mu      sync.Mutex
	address string // empty while it is stopped
	status  int
	denied  bool
	probes  []*PortProbe
	result  health.Status
}

type remoteConn struct {
	net.Conn
	remote net.Addr
}

func (c remoteConn) RemoteAddr() net.Addr { return c.remote }

func (c *container) set(change func()) {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (c *container) Probe(p PortProbe) func() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.probes = append(c.probes, &p)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.probes = slices.DeleteFunc(c.probes, func(other *PortProbe) bool { return other == &p })
	}
}

func (c *container) dial(_ context.Context, _, address string) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	remote, status := c.address, c.status
	if address == "192.0.2.9:80" { // the target of a redirect
		remote, status = address, 200
	}
	if remote == "" {
		return nil, errno.HostUnreachable
	}
	conn, peer := net.Pipe()
	go func() {
		defer peer.Close()
		_, _ = peer.Read(make([]byte, 4096))
		fmt.Fprintf(peer, "HTTP/1.0 %d X\r\nLocation: http://192.0.2.9/\r\n\r\n", status)
	}()
	return remoteConn{conn, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(remote))}, nil
}

func (c *container) start(t *testing.T, url string, guard Guard) *Runner {
	r, err := startCheck(Definition{HTTP: url, Interval: time.Hour}, Options{
		FirstWithin: 1, Prober: c, Network: dialFunc(c.dial), Guard: guard, Logger: slog.New(slog.DiscardHandler),
		Observer: observer{notify: func(status health.Status, _ string) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.result = status
		}},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Stop)
	return r
}

// expect lets some time pass, and then compares the check's status and the probed addresses with
// want.
func (c *container) expect(t *testing.T, after time.Duration, want string) {
	t.Helper()
	time.Sleep(after)
	c.set(func() {
		got := string(c.result)
		for _, p := range c.probes {
			got += " " + p.Target.String()
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func (c *container) change(address string, change PortChange) {
	var probe *PortProbe
	c.set(func() { c.address, probe = address, c.probes[0] })
	probe.Changed(change)
}

func TestCheckProbesWhereItHasSucceeded(t *testing.T) {
	for url, afterMove := range map[string]string{"http://web/": "passing 192.0.2.3:80", "http://192.0.2.2/": "critical 192.0.2.2:80"} {
		synctest.Test(t, func(t *testing.T) {
			c := &container{address: "192.0.2.2:80", status: 503}
			r := c.start(t, url, nil)
			c.expect(t, time.Second, "critical")
			c.set(func() { c.status = 302 })
			c.expect(t, time.Hour, "passing 192.0.2.2:80")

			c.change("", PortChange{Closed: true})
			c.expect(t, 0, "critical 192.0.2.2:80")
			c.change("192.0.2.2:80", PortChange{Opened: true})
			c.expect(t, 0, "passing 192.0.2.2:80")

			// The target moves to another address without a report that a port has opened. Only a
			// check with a host name is retried early in that case.
			c.change("", PortChange{Closed: true})
			c.set(func() { c.address = "192.0.2.3:80" })
			c.expect(t, firstRetry, afterMove)
			r.Stop()
			c.set(func() { c.result = "" })
			c.expect(t, 0, "")
		})
	}
}

func TestProbeFollowsPermit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &container{address: "192.0.2.2:80", status: 200, denied: true}
		c.start(t, "http://192.0.2.2/", permitFunc(func(Destination) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.denied {
				return errNotPermitted
			}
			return nil
		}))
		c.expect(t, time.Second, "critical")
		c.set(func() { c.denied = false })
		c.expect(t, time.Hour, "passing 192.0.2.2:80")
		for _, denied := range []bool{false, true} {
			var probe *PortProbe
			c.set(func() { c.denied, probe = denied, c.probes[0] })
			if probe.Permitted() == denied || probe.Interval != time.Hour {
				t.Errorf("denied: %t, but the probe is %+v", denied, probe)
			}
		}
	})
}

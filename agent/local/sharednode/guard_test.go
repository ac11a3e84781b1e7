package sharednode

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/health/check"
)

// TestGuard verifies which destinations shared checks may connect to. It opens no socket, because
// the guard only compares addresses.
func TestGuard(t *testing.T) {
	const permitted = "<nil>"
	ip, at := netip.MustParseAddr, netip.MustParseAddrPort
	for _, c := range []struct {
		targets, allowed, want              string
		onLoopback, redirected, connectOnly bool
	}{
		{targets: "10.0.0.9:8500 10.0.0.1:80 172.17.0.1:8300 [2001:db8::1]:80 unresolved", want: permitted},
		{targets: "10.0.0.1:8500 10.0.0.1:8300 172.17.0.1:8500 127.0.0.9:8500 0.0.0.0:8300 [::ffff:10.0.0.1]:8500", want: "Muster server"},
		{targets: "10.0.0.1:8600 10.0.0.1:8502", want: permitted},
		{targets: "127.0.0.1:8600 0.0.0.0:8600 [::1]:8502", onLoopback: true, want: "Muster server"},
		{targets: "10.0.0.1:8500", connectOnly: true, want: permitted},
		{targets: "169.254.169.254:80 [::ffff:169.254.170.2]:80 [fd00:ec2::254]:80 [fe80::a9fe:a9fe%eth0]:80 100.100.100.200:80", connectOnly: true, want: "metadata"},
		{targets: "169.254.169.254:80", allowed: "0.0.0.0/0 169.254.20.0/24", want: "metadata"},
		{targets: "169.254.20.10:80 127.0.1.1:80", allowed: "169.254.20.0/24 127.0.1.1/32", want: permitted},
		{targets: "127.0.0.1:80 [::1]:80 0.0.0.0:80 [::]:80", want: "loopback"},
		{targets: "127.0.0.1:80", onLoopback: true, want: permitted},
		{targets: "127.0.0.1:80", onLoopback: true, redirected: true, want: "loopback"},
		{targets: "10.1.0.1:80", allowed: "10.1.0.0/16", redirected: true, want: permitted},
		{targets: "10.2.0.1:80", allowed: "10.1.0.0/16", want: "outside"},
		{targets: "unresolved", allowed: "10.1.0.0/16", want: "proxy"},
	} {
		g := &Guard{
			Address: ip("10.0.0.1"), Listeners: []netip.AddrPort{at("0.0.0.0:8500"), at("10.0.0.1:8300"), at("127.0.0.1:8600"), at("[::1]:8502")},
			Settings: allowing{networks: prefixes(strings.Fields(c.allowed)...)},
			// The guard must not replace these addresses with those of the real host.
			local: []net.Addr{&net.IPNet{IP: net.ParseIP("10.0.0.1")}, &net.IPNet{IP: net.ParseIP("172.17.0.1")}}, listed: time.Now().Add(time.Hour),
		}
		if c.onLoopback {
			g.Address = ip("127.0.0.1")
		}
		for target := range strings.FieldsSeq(c.targets) {
			addr, _ := netip.ParseAddrPort(target)
			if got := fmt.Sprint(g.Permit(check.Destination{Addr: addr, Redirected: c.redirected, ConnectOnly: c.connectOnly})); !strings.Contains(got, c.want) {
				t.Errorf("%s in %+v: got %s", target, c, got)
			}
		}
	}
}

// allowing provides the setting shared_node_check_cidrs.
type allowing struct {
	Settings
	networks []netip.Prefix
}

func (a allowing) SharedCheckNetworks() []netip.Prefix { return a.networks }

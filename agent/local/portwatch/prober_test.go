package portwatch

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health/check"
)

// fakeNetwork has the address 172.18.0.1 in a container subnet. Every port is open until a test changes it.
type fakeNetwork struct {
	mu      sync.Mutex
	subnets []netip.Prefix
	err     error // the error that CanProbe returns
	replies map[netip.AddrPort]Reply
	sent    map[netip.AddrPort]int
	calls   int
	changes []string // as "SECOND TARGET closed"
	began   time.Time
}

func prefixes(texts ...string) []netip.Prefix {
	list := []netip.Prefix{}
	for _, text := range texts {
		list = append(list, netip.MustParsePrefix(text))
	}
	return list
}

func newFakeNetwork(networks []netip.Prefix) (*fakeNetwork, *Prober) {
	n := &fakeNetwork{subnets: prefixes("172.18.0.0/16", "192.0.2.0/24", "fd00::/64"), replies: map[netip.AddrPort]Reply{}, sent: map[netip.AddrPort]int{}, began: time.Now()}
	return n, NewProber(n, networks, slog.New(slog.DiscardHandler))
}

func (n *fakeNetwork) locked(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func (n *fakeNetwork) Addrs() ([]netip.Addr, error) {
	return []netip.Addr{netip.MustParseAddr("172.18.0.1")}, nil
}

func (n *fakeNetwork) ContainerSubnets() (subnets []netip.Prefix, err error) {
	n.locked(func() { subnets, n.calls = slices.Clone(n.subnets), n.calls+1 })
	return subnets, nil
}

func (n *fakeNetwork) CanProbe() error { return n.err }

func (n *fakeNetwork) Probe(probes []Probe, _ time.Duration) {
	n.locked(func() {
		n.calls++
		for i, p := range probes {
			n.sent[p.Target]++
			reply, changed := n.replies[p.Target]
			if !changed {
				reply = Open
			}
			probes[i].Reply = reply
		}
	})
}

// follow registers target with the prober, as a check with the given interval does after it
// succeeds.
func (n *fakeNetwork) follow(t *testing.T, p *Prober, target string, interval time.Duration) (stop func()) {
	stop = p.Probe(check.PortProbe{
		Target: netip.MustParseAddrPort(target), Interval: interval, Permitted: func() bool { return true },
		Changed: func(c check.PortChange) {
			word := map[check.PortChange]string{{Closed: true}: "closed", {Opened: true}: "opened"}[check.PortChange{Closed: c.Closed, Opened: c.Opened}]
			n.locked(func() {
				n.changes = append(n.changes, fmt.Sprint(time.Since(n.began).Seconds(), " ", strings.TrimPrefix(target, "172.18.0."), " ", word))
			})
		},
	})
	t.Cleanup(stop)
	return stop
}

// sentWithin waits for period. It returns the number of probes that each target got meanwhile, and
// the number of calls to Probe.
func (n *fakeNetwork) sentWithin(period time.Duration) (sent map[netip.AddrPort]int, calls int) {
	synctest.Wait()
	n.locked(func() { n.sent, n.calls = map[netip.AddrPort]int{}, 0 })
	time.Sleep(period)
	synctest.Wait()
	n.locked(func() { sent, calls = maps.Clone(n.sent), n.calls })
	return sent, calls
}

// Each case scripts a target's replies with one letter per round, starting after the first second.
// The letters stand for open, refused, silent and not sent, and the last letter repeats forever.
func TestProberReportsChanges(t *testing.T) {
	for name, c := range map[string]struct {
		rounds map[string]string
		want   string
	}{
		"a crash and a restart":        {map[string]string{"2:80": "orro"}, "1.25 2:80 closed, 1.75 2:80 opened"},
		"lost packets":                 {map[string]string{"2:80": "sososo", "3:80": "o"}, ""},
		"a removed container":          {map[string]string{"2:80": "sssso", "3:80": "o"}, "1.25 2:80 closed, 2 2:80 opened"},
		"beside a closed port":         {map[string]string{"2:80": "os", "3:80": "r"}, "1 3:80 closed, 1.5 2:80 closed"},
		"the only container":           {map[string]string{"2:80": "s"}, "1.25 2:80 closed"},
		"its two ports":                {map[string]string{"2:80": "s", "2:81": "s"}, "1.25 2:80 closed, 1.25 2:81 closed"},
		"the last container":           {map[string]string{"2:80": "s", "3:80": "ooos"}, "1.25 2:80 closed, 2 3:80 closed"},
		"this host's link":             {map[string]string{"2:80": "sssso", "3:80": "sssso"}, "2 2:80 opened, 2 3:80 opened"},
		"the link fails in a round":    {map[string]string{"2:80": "sssso", "3:80": "ossso"}, "2 2:80 opened, 2 3:80 opened"},
		"one returns before the other": {map[string]string{"2:80": "sssssssso", "3:80": "sssso"}, "2 3:80 opened, 3 2:80 opened"},
		"the link after a crash":       {map[string]string{"2:80": "rs", "3:80": "os"}, "1 2:80 closed"},
		"a crash during that":          {map[string]string{"2:80": "ssssr", "3:80": "sssso"}, "2 2:80 closed, 2 3:80 opened"},
		"no descriptors":               {map[string]string{"2:80": "nnnno"}, ""},
		"none while it is closed":      {map[string]string{"2:80": "rn"}, "1 2:80 closed"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, p := newFakeNetwork(nil)
				for target := range c.rounds {
					n.follow(t, p, "172.18.0."+target, time.Hour)
				}
				time.Sleep(time.Second - time.Millisecond)
				for round := range 20 {
					for target, letters := range c.rounds {
						reply := map[byte]Reply{'o': Open, 'r': Refused, 's': Silent, 'n': NotSent}[letters[min(round, len(letters)-1)]]
						n.locked(func() { n.replies[netip.MustParseAddrPort("172.18.0."+target)] = reply })
					}
					time.Sleep(roundInterval)
				}
				n.locked(func() {
					slices.Sort(n.changes)
					if got := strings.Join(n.changes, ", "); got != c.want {
						t.Errorf("got %q, want %q", got, c.want)
					}
				})
			})
		})
	}
}

// slowNetwork takes the whole timeout if a target is silent, as the kernel does.
type slowNetwork struct{ *fakeNetwork }

func (n slowNetwork) Probe(probes []Probe, timeout time.Duration) {
	n.fakeNetwork.Probe(probes, timeout)
	if slices.ContainsFunc(probes, func(p Probe) bool { return p.Reply == Silent }) {
		time.Sleep(timeout)
	}
}

func TestRemovedContainerDelaysNoOtherReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, p := newFakeNetwork(nil)
		p.network = slowNetwork{n}
		n.replies[netip.MustParseAddrPort("172.18.0.2:80")] = Silent
		stopRemoved, stopCrashed := n.follow(t, p, "172.18.0.2:80", time.Hour), n.follow(t, p, "172.18.0.3:80", time.Hour)
		time.Sleep(2*time.Second - time.Millisecond)
		n.locked(func() { n.replies[netip.MustParseAddrPort("172.18.0.3:80")] = Refused })
		time.Sleep(time.Second)
		stopRemoved()
		stopCrashed()
		time.Sleep(time.Second) // the last round ends
		n.locked(func() {
			if got := strings.Join(n.changes, ", "); got != "0.7 2:80 closed, 2 3:80 closed" {
				t.Errorf("got %q", got)
			}
		})
	})
}

func TestProberCoversOnlyItsNetworks(t *testing.T) {
	targets := []string{"172.18.0.2:80", "[::ffff:172.18.0.3]:80", "[fd00::2]:80", "172.18.0.1:80", "127.0.0.1:80", "192.0.2.2:80", "10.0.0.2:80", "[fe80::1%eth0]:80"}
	for name, c := range map[string]struct {
		networks []netip.Prefix
		err      error
		want     string
	}{
		"the default":  {nil, nil, "[172.18.0.2:80 172.18.0.3:80 [fd00::2]:80]"},
		"a list":       {prefixes("10.0.0.0/8", "192.0.2.2/32"), nil, "[10.0.0.2:80 192.0.2.2:80]"},
		"all of IPv4":  {prefixes("0.0.0.0/0"), nil, "[10.0.0.2:80 172.18.0.2:80 172.18.0.3:80 192.0.2.2:80]"},
		"an empty one": {prefixes(), nil, "[]"},
		"a sandbox":    {nil, errors.New("unsupported"), "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				for _, reloaded := range []bool{false, true} {
					n, p := newFakeNetwork(c.networks)
					if n.err = c.err; reloaded {
						p.SetNetworks(prefixes("0.0.0.0/0", "::/0"))
					}
					for _, target := range targets {
						n.follow(t, p, target, time.Hour)
					}
					if reloaded {
						time.Sleep(time.Second)
						synctest.Wait()
						p.SetNetworks(c.networks)
					}
					sent, _ := n.sentWithin(time.Minute)
					if got := fmt.Sprint(slices.SortedFunc(maps.Keys(sent), netip.AddrPort.Compare)); got != c.want {
						t.Errorf("after a reload: %t: got %s, want %s", reloaded, got, c.want)
					}
					if _, calls := n.sentWithin(time.Hour); len(sent) == 0 && calls > 0 {
						t.Errorf("%d calls without a target", calls)
					}
				}
			})
		})
	}
}

func TestProberFollowsInterfaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, p := newFakeNetwork(nil)
		expect := func(when string, want int) {
			t.Helper()
			if sent, _ := n.sentWithin(time.Second); sent[netip.MustParseAddrPort("10.0.0.2:80")] != want {
				t.Errorf("%s: got %v, want %d probes", when, sent, want)
			}
		}
		n.follow(t, p, "172.18.0.2:80", time.Hour)
		time.Sleep(roundInterval)
		synctest.Wait()
		n.locked(func() { n.subnets = prefixes("10.0.0.0/24") })
		n.follow(t, p, "10.0.0.2:80", time.Hour)
		time.Sleep(selectInterval)
		expect("in a new network", 4)
		n.locked(func() { n.subnets = nil })
		time.Sleep(addrsTTL)
		expect("after its removal", 0)
		n.locked(func() { n.subnets = prefixes("10.0.0.0/24") })
		time.Sleep(addrsTTL)
		n.follow(t, p, "10.0.0.2:80", time.Hour)
		expect("after its return and a success", 4)
	})
}

func TestProberLimitsItsRate(t *testing.T) {
	for _, c := range []struct {
		targets  int
		interval time.Duration
		each     int // probes in 100 seconds
	}{
		{1, time.Second, 400}, {50, time.Second, 400}, {100, time.Second, 200}, {200, time.Second, 100}, {201, time.Second, 0},
		{20000, 100 * time.Second, 1}, {20000, 10 * time.Second, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, p := newFakeNetwork(nil)
			for i := range c.targets {
				for range 2 { // checks of one port share its probes
					n.follow(t, p, fmt.Sprint("172.18.0.2:", i+1), c.interval)
				}
			}
			sent, _ := n.sentWithin(100 * time.Second)
			for i := range c.targets {
				if got := sent[netip.MustParseAddrPort(fmt.Sprint("172.18.0.2:", i+1))]; got != c.each {
					t.Fatalf("%+v: target %d got %d probes", c, i+1, got)
				}
			}
		})
	}
}

func TestProberStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const address = "172.18.0.2:80"
		n, p := newFakeNetwork(nil)
		target := netip.MustParseAddrPort(address)
		expect := func(when string, want int) {
			t.Helper()
			if sent, calls := n.sentWithin(time.Second); sent[target] != want || want == 0 && calls > 0 {
				t.Errorf("%s: %d probes in %d calls, want %d", when, sent[target], calls, want)
			}
		}
		first := n.follow(t, p, address, time.Hour)
		time.Sleep(time.Hour)
		expect("while the port is open", 4)
		n.locked(func() { n.replies[target] = Refused })
		time.Sleep(maxClosedTime - 2*time.Second)
		expect("while it is closed", 4)
		time.Sleep(addrsTTL + time.Second)
		expect("after five minutes", 0)

		n.locked(func() { n.changes = nil })
		second := n.follow(t, p, address, time.Hour)
		first()
		first()
		time.Sleep(selectInterval)
		expect("after another success", 4)
		n.locked(func() {
			if len(n.changes) != 1 {
				t.Errorf("the changes after that success are %q, want one closing", n.changes)
			}
		})
		second()
		expect("after the end of the check", 0)

		t.Cleanup(p.Probe(check.PortProbe{Target: target, Interval: time.Hour, Permitted: func() bool { return false }}))
		if sent, _ := n.sentWithin(time.Minute); len(sent) > 0 {
			t.Errorf("a denied address got probes: %v", sent)
		}
	})
}

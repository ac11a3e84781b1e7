package portwatch

import (
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health/check"
)

// fakeHost has the address 192.0.2.1 until a test changes it.
type fakeHost struct {
	mu      sync.Mutex
	sockets []Socket
	addr    netip.Addr
	err     error
	lists   int
}

func newFakeHost(sockets string) *fakeHost {
	h := &fakeHost{addr: netip.MustParseAddr("192.0.2.1")}
	h.set(sockets, nil)
	return h
}

// set replaces the sockets, which are written as ADDRESS#INODE.
func (h *fakeHost) set(sockets string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sockets = nil
	h.err = err
	for text := range strings.FieldsSeq(sockets) {
		addr, digits, _ := strings.Cut(text, "#")
		inode, _ := strconv.Atoi(digits)
		h.sockets = append(h.sockets, Socket{netip.MustParseAddrPort(addr), uint32(inode)})
	}
}

func (h *fakeHost) AppendListeners(list []Socket) ([]Socket, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lists++
	if h.err != nil {
		return nil, h.err
	}
	return append(list, h.sockets...), nil
}

func (h *fakeHost) Addrs() ([]netip.Addr, error) { return []netip.Addr{h.addr}, nil }

// listsWithin returns how often the sockets are listed in the next period.
func (h *fakeHost) listsWithin(period time.Duration) int {
	h.mu.Lock()
	h.lists = 0
	h.mu.Unlock()
	time.Sleep(period)
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.lists
}

// record watches targets, and returns the changes as a channel.
func record(w *Watcher, targets string) (changes chan check.PortChange, stop func()) {
	var addrs []netip.AddrPort
	for text := range strings.FieldsSeq(targets) {
		addrs = append(addrs, netip.MustParseAddrPort(text))
	}
	changes = make(chan check.PortChange, 100)
	return changes, w.Watch(addrs, true, func(c check.PortChange) { changes <- c })
}

func drain(changes chan check.PortChange) (all []check.PortChange) {
	for len(changes) > 0 {
		all = append(all, <-changes)
	}
	return all
}

func TestChanges(t *testing.T) {
	closed, opened := []check.PortChange{{Closed: true}}, []check.PortChange{{Opened: true}}
	for _, c := range []struct {
		name, targets, before, after string
		want                         []check.PortChange
	}{
		{"no change", "127.0.0.1:80", "127.0.0.1:80#1", "127.0.0.1:80#1", nil},
		{"close", "127.0.0.1:80", "127.0.0.1:80#1", "", closed},
		{"open", "127.0.0.1:80", "", "127.0.0.1:80#1", opened},
		{"restart", "127.0.0.1:80", "127.0.0.1:80#1", "127.0.0.1:80#2", []check.PortChange{{Closed: true, Opened: true}}},
		{"a handover begins", "127.0.0.1:80", "0.0.0.0:80#1", "0.0.0.0:80#2 0.0.0.0:80#1", opened},
		{"a handover ends", "127.0.0.1:80", "0.0.0.0:80#2 0.0.0.0:80#1", "0.0.0.0:80#2", nil},
		{"another order", "127.0.0.1:80", "0.0.0.0:80#2 0.0.0.0:80#1", "0.0.0.0:80#1 0.0.0.0:80#2", nil},
		{"another port", "127.0.0.1:80", "127.0.0.1:81#1", "127.0.0.1:82#2", nil},
		{"another address", "127.0.0.1:80", "127.0.0.2:80#1", "", nil},
		{"another address remains", "127.0.0.1:80", "127.0.0.1:80#1 127.0.0.2:80#2", "127.0.0.2:80#2", closed},
		{"wildcard listener", "192.0.2.1:80", "0.0.0.0:80#1", "", closed},
		{"dual-stack listener", "192.0.2.1:80", "[::]:80#1", "", closed},
		{"IPv4 listener and IPv6 target", "[::1]:80", "0.0.0.0:80#1", "", nil},
		{"remote target", "192.0.2.2:443", "0.0.0.0:443#1", "0.0.0.0:443#2", nil},
		{"host name", "192.0.2.2:80 [::1]:80 127.0.0.1:80", "127.0.0.1:80#1", "", closed},
		{"wildcard target", "0.0.0.0:80", "127.0.0.1:80#1", "", closed},
		{"IPv6 wildcard target", "[::]:80", "[::1]:80#1", "", closed},
		{"mapped target", "[::ffff:192.0.2.1]:80", "192.0.2.1:80#1", "", closed},
		{"target with a zone", "[::1%lo]:80", "[::1]:80#1", "", closed},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				host := newFakeHost(c.before)
				changes, stop := record(New(host, slog.New(slog.DiscardHandler)), c.targets)
				defer stop()
				host.set(c.after, nil)
				host.listsWithin(time.Second)
				if got := drain(changes); !slices.Equal(got, c.want) {
					t.Errorf("got %+v, want %+v", got, c.want)
				}
			})
		})
	}
}

func TestPollsOnlyForLocalTargets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := newFakeHost("0.0.0.0:80#1")
		w := New(host, slog.New(slog.DiscardHandler))
		expect := func(when string, want int) {
			t.Helper()
			if got := host.listsWithin(time.Second); got != want {
				t.Errorf("%s: %d lists in a second, want %d", when, got, want)
			}
		}
		record(w, "192.0.2.2:80")
		expect("with a remote target", 0)
		_, stopFirst := record(w, "127.0.0.1:80")
		_, stopSecond := record(w, "192.0.2.1:80")
		expect("with two local targets", 5)
		stopFirst()
		stopFirst()
		expect("with one", 5)
		stopSecond()
		expect("with none", 0)

		host.set("", nil)
		host.addr = netip.MustParseAddr("192.0.2.2")
		time.Sleep(addrsTTL)
		changes, stop := record(w, "192.0.2.2:80")
		defer stop()
		expect("after the host got the remote address", 5)
		if got := drain(changes); got != nil {
			t.Errorf("got %+v, which happened before the watch", got)
		}
	})
}

func TestSocketThatLivesBetweenTwoPolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := newFakeHost("0.0.0.0:81#1")
		w := New(host, slog.New(slog.DiscardHandler))
		_, stopOther := record(w, "127.0.0.1:81")
		defer stopOther()
		host.set("0.0.0.0:81#1 0.0.0.0:80#2", nil)
		changes, stop := record(w, "127.0.0.1:80")
		defer stop()
		// Watching a socket that is already known, or a target that is down, must not list the
		// sockets again.
		_, stopKnown := record(w, "127.0.0.1:80")
		stopKnown()
		w.Watch([]netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:82")}, false, nil)()
		if host.lists != 2 {
			t.Errorf("%d lists, want one for each of the first two watches", host.lists)
		}
		host.set("0.0.0.0:81#1", nil)
		host.listsWithin(pollInterval)
		if got := drain(changes); !slices.Equal(got, []check.PortChange{{Closed: true}}) {
			t.Errorf("got %+v, want a closing", got)
		}
	})
}

func TestRunsOfOnePortAreSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := newFakeHost("")
		w := New(host, slog.New(slog.DiscardHandler))
		first, stopFirst := record(w, "127.0.0.1:80")
		defer stopFirst()
		second, stopSecond := record(w, "127.0.0.1:80")
		defer stopSecond()
		host.set("0.0.0.0:80#1", nil)
		if sum := (<-first).Delay + (<-second).Delay; sum != stagger {
			t.Errorf("the delays add up to %v, want %v", sum, stagger)
		}
	})
}

func TestKernelThatCannotTell(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		host := newFakeHost("0.0.0.0:80#1")
		w := New(host, slog.New(slog.NewTextHandler(&log, nil)))
		changes, stop := record(w, "127.0.0.1:80")
		defer stop()
		host.set("", errors.New("protocol not supported"))
		if lists := host.listsWithin(10 * retryInterval); lists != 10 || len(changes) != 0 {
			t.Errorf("%d lists and the changes %+v, want 10 and none", lists, drain(changes))
		}
		_, stopOther := record(w, "127.0.0.1:81")
		stopOther()
		if host.lists != 10 {
			t.Error("a new watch did not wait for the next attempt")
		}
		if strings.Count(log.String(), "protocol not supported") != 1 {
			t.Errorf("the log does not name the cause once:\n%s", &log)
		}
		host.set("", nil)
		if change := <-changes; !change.Closed {
			t.Errorf("got %+v once the list worked again", change)
		}
	})
}

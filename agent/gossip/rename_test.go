package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

// knows reports whether n lists exactly the members in want, all alive.
func knows(n *node, want []*node) bool {
	members := n.Members()
	return len(members) == len(want) && !slices.ContainsFunc(want, func(w *node) bool {
		m, ok := n.find(w.name)
		return !ok || m.ID != w.self.id || m.AddrPort() != w.Addr() || m.Status != Alive
	})
}

// A node that restarts under another name replaces its old entry without an operator's help.
func TestRenamedNodesTakeTheirPlace(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		renamed map[int]string
		moved   bool // the renamed agents return at new addresses
		failed  bool // the agents were marked as failed before they returned
	}{
		{"a client at its address", map[int]string{3: "new"}, false, false},
		{"a client at another address", map[int]string{3: "new"}, true, false},
		{"a client that failed", map[int]string{3: "new"}, true, true},
		{"a server at its address", map[int]string{0: "new"}, false, false},
		{"a server that failed", map[int]string{0: "new"}, false, true},
		{"in capital letters", map[int]string{3: "N3"}, false, false},
		{"two exchange their names", map[int]string{2: "n3", 3: "n2"}, false, false},
		{"two exchange their names and move", map[int]string{2: "n3", 3: "n2"}, true, false},
		{"three pass theirs on", map[int]string{1: "n2", 2: "n3", 3: "new"}, true, false},
		{"all at once", map[int]string{0: "w0", 1: "w1", 2: "w2", 3: "w3"}, true, false},
		{"all exchange theirs", map[int]string{0: "n1", 1: "n2", 2: "n3", 3: "n0"}, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			inVirtualTime(t, func(t testing.TB) {
				nodes := cluster(t, 4, 2)
				at := map[int]netip.AddrPort{}
				for i := range c.renamed {
					at[i] = nodes[i].Addr()
					nodes[i].kill()
				}
				for i, n := range nodes {
					for gone := range c.renamed {
						if c.renamed[i] == "" && c.failed {
							n.givenUp(nodes[gone])
						}
					}
				}
				begun := time.Now()
				for i, name := range c.renamed {
					nodes[i] = open(t, i, func(cfg *Config) {
						cfg.Self.Name = name
						if i < 2 {
							server(cfg)
						}
						if !c.moved {
							cfg.Bind = at[i]
						}
					})
				}
				for i := range c.renamed {
					// Repeat the join until it succeeds, as an agent with retry_join does.
					nodes[i].wait(maxWait, "it joined", func() bool {
						n, err := nodes[i].Join(t.Context(), []string{nodes[(i+1)%4].Addr().String()})
						return n == 1 && err == nil
					})
				}
				for _, n := range nodes {
					n.wait(maxWait, "all are there by their new names alone", func() bool { return knows(n, nodes) && n.Refused() == nil })
				}
				t.Logf("all know within %s", time.Since(begun).Round(time.Millisecond))
				for _, n := range nodes {
					if n.log.has("start one of them with a different") {
						t.Fatalf("%s calls for help:\n%s", n.name, n.log)
					}
				}
			})
		})
	}
}

// If a clone takes over the ID of an isolated node, the returning node is rejected while the clone
// runs, and both learn of the conflict.
func TestSilentNodeFindsItsPlaceTaken(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		network := networkOf(t)
		nodes := cluster(t, 3, 2)
		old := nodes[2]
		network.Isolate(old.host())
		heir := open(t, 2, func(cfg *Config) { cfg.Self.Name = "heir" })
		heir.join(nodes[0])
		now := []*node{nodes[0], nodes[1], heir}
		for _, n := range now {
			n.wait(maxWait, "the heir has the place", func() bool { return knows(n, now) && n.Refused() == nil })
		}
		network.Reconnect(old.host())
		refused := func(n *node) bool { return IsRefusal(n.Refused()) }
		old.wait(maxWait, "one of both is refused", func() bool { return refused(old) || refused(heir) })
		if refused(heir) {
			t.Fatalf("it lost its place to one that was silent")
		}
		for _, n := range []*node{old, nodes[0]} {
			n.wait(maxWait, "it names both", func() bool {
				return n.log.has("two nodes have the ID "+nodeID(2)) && n.log.has(old.Addr().String()) && n.log.has(heir.Addr().String())
			})
		}
		heir.wait(maxWait, "it keeps the place", func() bool { return heir.Refused() == nil && knows(nodes[0], now) })
		for _, part := range []string{old.name, heir.name} {
			if !strings.Contains(fmt.Sprint(old.Refused()), part) {
				t.Errorf("%q is not in %v", part, old.Refused())
			}
		}
		heir.kill()
		old.wait(maxWait, "it has its place again", func() bool { return old.Refused() == nil && knows(nodes[0], nodes) })
	})
}

// A clone that cannot reach the original at first assumes that it is the same node under a new
// name. AwaitAdmission must return the later rejection, although no member changes at that moment.
func TestWhoAwaitsAPlaceLearnsThatItIsRefused(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		network := networkOf(t)
		nodes := cluster(t, 2, 1)
		original := nodes[1]
		twin := open(t, 1, func(cfg *Config) { cfg.Self.Name = "twin" })
		network.Cut(original.host(), twin.host())
		_, _ = twin.Join(t.Context(), []string{nodes[0].Addr().String()}) // the pool may not let it in
		twin.wait(maxWait, "it takes itself for the original", func() bool { return errors.Is(twin.Refused(), ErrNotYet) })
		answer := make(chan error, 1)
		go func() { answer <- twin.AwaitAdmission(t.Context()) }()
		network.Mend(original.host(), twin.host())
		select {
		case err := <-answer:
			if !IsRefusal(err) {
				t.Fatalf("it has the place of a node that is there: %v", err)
			}
		case <-time.After(maxWait):
			t.Errorf("nobody says that it is refused: %v", twin.Refused())
		}
	})
}

// A client agent may learn of servers before the pool has admitted it. It must not count as
// admitted until the join is decided.
func TestClientHasNoPlaceWhileItJoins(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	client := open(t, 1)
	ctx, cancel := context.WithCancel(t.Context())
	joined := make(chan error, 1)
	go func() {
		_, err := client.Join(ctx, []string{silent.Addr().String()})
		joined <- err
	}()
	client.wait(maxWait, "it has no place yet", func() bool { return errors.Is(client.Refused(), ErrNotYet) })
	time.AfterFunc(100*time.Millisecond, cancel)
	if err := client.AwaitAdmission(t.Context()); err != nil {
		t.Errorf("nobody has refused it, but %v", err)
	}
	if err := <-joined; err == nil {
		t.Error("it has joined somebody who says nothing")
	}
}

func TestFormerName(t *testing.T) {
	inVirtualTime(t, func(t testing.TB) {
		p := open(t, 0)
		join := func(name, id string, incarnation uint64) {
			p.table.mu.Lock()
			defer p.table.mu.Unlock()
			m := meta{incarnation: incarnation, tags: map[string]string{"id": id}}
			p.table.joined(name, netip.MustParseAddrPort("192.0.2.1:1"), nil, m, time.Now())
		}
		expect := func(when, want string) {
			if got := p.FormerName("id", "new"); got != want {
				t.Errorf("%s: got %q, want %q", when, got, want)
			}
		}
		expect("for an unknown node", "")
		join("old", "id", 1)
		expect("before gossip reports the rename", "old")
		join("new", "id", 2)
		expect("after the rename", "old")
		join("new", "id", 3)
		expect("after another restart", "")
		join("older", "id", 4)
		join("new", "id", 5)
		join("older", "another", 6)
		expect("after another node has taken the name", "")
	})
}

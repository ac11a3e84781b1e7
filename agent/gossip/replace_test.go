package gossip

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// follow makes a client adopt the cluster ID of its servers, as a real agent does.
func follow(t testing.TB, n *node) {
	changed, cancel := n.Subscribe()
	done := make(chan struct{})
	t.Cleanup(func() { n.end(); <-done })
	go func() {
		defer close(done)
		defer cancel()
		for {
			found, stays := "", false
			own := n.Self().Tags[ClusterTag]
			for _, m := range n.Members() {
				if id := m.Tags[ClusterTag]; m.IsServer() && m.Status == Alive && id != "" {
					stays = stays || id == own
					found = id
				}
			}
			if !stays && found != own && n.tasks.ctx.Err() == nil {
				tags := maps.Clone(n.Self().Tags)
				tags[ClusterTag] = found
				if err := n.SetTags(tags); err != nil && !errors.Is(err, ErrClosed) {
					t.Error(err)
				}
			}
			select {
			case <-changed:
			case <-n.tasks.ctx.Done():
				return
			}
		}
	}()
}

// belongs reports whether n lists the named member as alive, with the cluster ID id.
func belongs(n *node, name, id string) bool {
	m, ok := n.find(name)
	return ok && m.Status == Alive && m.Tags[ClusterTag] == id
}

// The only server of a cluster restarts at once as the first server of a new cluster. Its client
// agents move to the new cluster, in whichever order they learn of the change.
func TestReplacedServerTakesItsClients(t *testing.T) {
	t.Parallel()
	before, after := strings.Repeat("a", 32), strings.Repeat("b", 32)
	for _, first := range []string{"nobody tells", "it joins", "it joins before it knows", "it joins and moves late"} {
		t.Run(first, func(t *testing.T) {
			t.Parallel()
			inVirtualTime(t, func(t testing.TB) {
				nodes := cluster(t, 4, 1)
				old, clients := nodes[0], nodes[1:]
				settleCluster(t, old, before)
				for _, n := range clients {
					follow(t, n)
				}
				for _, n := range clients {
					old.wait(maxWait, n.name+" belongs to it", func() bool { return belongs(old, n.name, before) })
				}
				at := old.Addr()
				old.kill()
				begun := time.Now()
				next := open(t, 0, server, func(cfg *Config) {
					cfg.Bind = at
					if strings.HasPrefix(first, "nobody") {
						cfg.Self.Tags[ClusterTag] = after
					}
				})
				if strings.HasSuffix(first, "knows") || strings.HasSuffix(first, "late") {
					_, _ = next.Join(t.Context(), []string{clients[0].Addr().String()})
				}
				if strings.HasSuffix(first, "late") {
					next.wait(maxWait, "it met them", func() bool { return len(next.Members()) > 1 })
					backoff.Sleep(t.Context(), 3*next.timing.GossipInterval)
				}
				settleCluster(t, next, after)
				if first == "it joins" {
					_, _ = next.Join(t.Context(), []string{clients[0].Addr().String()})
				}
				for _, n := range clients {
					n.wait(time.Minute, "the new server is there", func() bool { return belongs(n, next.name, after) })
					next.wait(time.Minute, n.name+" is there", func() bool { return belongs(next, n.name, after) })
				}
				t.Logf("all moved within %s", time.Since(begun).Round(time.Millisecond))
				for _, n := range clients {
					for line := range strings.Lines(n.log.String()) {
						if strings.Contains(line, "empty data directory") && strings.Contains(line, "member=n0") && !strings.Contains(line, "level=DEBUG") {
							t.Errorf("%s says what to do about a server that it goes over to: %s", n.name, line)
						}
					}
				}
			})
		})
	}
}

// A client agent and a server of another cluster have dropped each other. The client agent joins
// that server once it has no servers of its own, even if it learns the cluster ID late.
func TestPartedClientComesOver(t *testing.T) {
	t.Parallel()
	for _, word := range []string{strings.Repeat("b", 32), ""} {
		t.Run(map[bool]string{true: "it learns late", false: "it knows"}[word == ""], func(t *testing.T) {
			t.Parallel()
			inVirtualTime(t, func(t testing.TB) {
				nodes := cluster(t, 2, 1)
				s, client := nodes[0], nodes[1]
				settleCluster(t, client, strings.Repeat("a", 32))
				settleCluster(t, s, strings.Repeat("b", 32))
				for _, n := range nodes {
					n.wait(time.Minute, "it is alone", func() bool { return n.onlySees([]*node{n}) })
				}
				settleCluster(t, client, word)
				follow(t, client)
				client.wait(time.Minute, "the server is there", func() bool { return belongs(client, s.name, strings.Repeat("b", 32)) })
				s.wait(time.Minute, "the client is there", func() bool { return belongs(s, client.name, strings.Repeat("b", 32)) })
			})
		})
	}
}

// A member that restarts in the same cluster is never marked as failed just because a new
// incarnation responds under its name.
func TestNextLifeOfTheSameClusterNeverFails(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3, 2)
	for _, n := range nodes {
		settleCluster(t, n, strings.Repeat("a", 32))
	}
	old, _ := nodes[1].find("n0")
	at := nodes[0].Addr()
	nodes[0].kill()
	next := open(t, 0, server, func(cfg *Config) { cfg.Bind = at })
	settleCluster(t, next, strings.Repeat("a", 32))
	// The restarted member joins nobody. The other members must learn of its new process from its
	// responses to their pings.
	for _, n := range nodes[1:] {
		n.wait(time.Minute, "it is known again", func() bool {
			n.table.mu.Lock()
			defer n.table.mu.Unlock()
			return n.table.records["n0"].meta.incarnation == next.self.incarnation && n.table.records["n0"].status == Alive
		})
		if n.log.has("it restarted in another cluster") {
			t.Errorf("%s thought %+v to have failed", n.name, old)
		}
	}
}

// Outdated gossip can drop a member that has since moved to this cluster. The next current
// announcement must restore the member, although memberlist reports no change.
func TestOldNewsOfAMemberThatCameOver(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		nodes := cluster(t, 3, 2)
		for _, n := range nodes {
			settleCluster(t, n, strings.Repeat("a", 32))
		}
		n := nodes[0]
		n.wait(maxWait, "it is of this cluster", func() bool { return belongs(n, "n2", strings.Repeat("a", 32)) })
		n.table.mu.Lock()
		r := n.table.records["n2"]
		old := meta{incarnation: r.meta.incarnation, tags: maps.Clone(r.meta.tags)}
		old.tags[ClusterTag] = strings.Repeat("b", 32)
		if !n.foreign.dropForeign(candidate{name: "n2", at: r.addrPort(), meta: old}) {
			t.Error("it was not dropped")
		}
		n.table.mu.Unlock()
		n.join(nodes[1]) // that member passes on the news
		n.wait(maxWait, "it is there again", func() bool { return belongs(n, "n2", strings.Repeat("a", 32)) })
	})
}

// An incarnation that was wrongly marked as superseded becomes alive again after direct contact
// with it.
func TestLifeThatIsNotOver(t *testing.T) {
	p := newTestPool()
	r := &record{name: "n2", listedAlive: true, status: Alive, meta: meta{incarnation: 7, tags: serverTags()}}
	p.table.records["n2"] = r
	p.replaced.markSuperseded(r, candidate{name: "n2", at: r.addrPort()})
	if r.status != Failed {
		t.Fatalf("it is %s", r.status)
	}
	p.replaced.revive(incarnationKey{"n2", 8})
	if r.status != Failed {
		t.Errorf("by another incarnation it is %s", r.status)
	}
	p.replaced.revive(incarnationKey{"n2", 7})
	if r.status != Alive {
		t.Errorf("it is %s", r.status)
	}
}

// A dropped member's address is not blocked if the member was readmitted during dropGrace.
func TestShunsOnlyThoseStillParted(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		n := open(t, 0, server)
		settleCluster(t, n, strings.Repeat("a", 32))
		strange := meta{incarnation: 7, tags: map[string]string{"role": RoleClient, ClusterTag: strings.Repeat("b", 32)}}
		at := ownAddress()
		var records []*record
		n.table.mu.Lock()
		for i := range 3 {
			r := &record{name: fmt.Sprintf("strange-%d", i), addr: at.Addr(), port: uint16(1 + i), listedAlive: true, meta: strange}
			n.table.records[r.name] = r
			records = append(records, r)
			n.foreign.drop(r, strange)
		}
		home := candidate{name: records[1].name, at: records[1].addrPort(), meta: meta{incarnation: 7, tags: map[string]string{ClusterTag: n.self.cluster()}}}
		if n.foreign.droppedLately(home) {
			t.Error("one that came over is still a stranger")
		}
		n.table.records["another"] = &record{name: "another", addr: at.Addr(), port: records[2].port, listedAlive: true, status: Alive}
		n.table.mu.Unlock()
		n.wait(maxWait, "the first is shunned", func() bool { return n.foreign.blocked.has(records[0].addrPort()) })
		backoff.Sleep(t.Context(), 100*time.Millisecond)
		for _, r := range records[1:] {
			if n.foreign.blocked.has(r.addrPort()) {
				t.Errorf("%s is shunned", r.name)
			}
		}
	})
}

// Departed members do not lengthen timeouts that scale with the size of the pool.
func TestDepartedMembersDoNotCount(t *testing.T) {
	p := newTestPool()
	p.table.records["here"] = &record{name: "here", listedAlive: true, status: Alive}
	p.table.records["gone"] = &record{name: "gone", status: Left}
	if got := p.table.living(); got != 2 {
		t.Errorf("%d live members, want 2", got)
	}
}

// HeardLately tells a leaving member whether another member may have received its leave without
// acknowledging it.
func TestHeardLately(t *testing.T) {
	p := newTestPool()
	r := &record{name: "n2", listedAlive: true, status: Alive, heardAt: time.Now()}
	p.table.records["n2"] = r
	if !p.HeardLately() {
		t.Error("who was heard just now was not")
	}
	if r.heardAt = time.Now().Add(-p.timing.LeaveSettle - heardProbes*p.timing.ProbeInterval); p.HeardLately() {
		t.Error("who has been silent for long was heard lately")
	}
}

// askServers must read addresses under the table's mutex, because a member's record can change at
// any time.
func TestAskServersWhileTagsChange(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3, 2, slow)
	p := nodes[0].Pool
	p.table.mu.Lock()
	r := p.table.records["n2"]
	key, at, raw, m := incarnationKey{r.name, r.meta.incarnation}, r.addrPort(), r.raw, r.meta
	p.table.mu.Unlock()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range 200 {
			p.table.mu.Lock()
			p.table.joined("n2", at, raw, m, time.Now())
			p.table.mu.Unlock()
		}
	}()
	for range 20 {
		p.crashes.askServers(key)
	}
	<-done
	nodes[1].waitAll(maxWait, Alive, nodes...)
}

func FuzzAckPayload(f *testing.F) {
	p := newTestPool()
	f.Add(delegate{p}.AckPayload())
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		incarnation, ok := incarnationOfAck(b)
		if ok != (len(b) == 8 || len(b) == ackSize) {
			t.Errorf("%x is read as incarnation %x, %v", b, incarnation, ok)
		}
		if at := coordinateOfAck(b); at != nil && (!ok || !at.IsValid()) {
			t.Errorf("%x is read as coordinate %+v", b, at)
		}
	})
}

package gossip

import (
	"maps"
	"strings"
	"testing"
	"time"
)

// settleCluster sets a member's cluster tag to id.
func settleCluster(t testing.TB, n *node, id string) {
	t.Helper()
	tags := maps.Clone(n.Self().Tags)
	tags[ClusterTag] = id
	if err := n.SetTags(tags); err != nil {
		t.Error(err)
	}
}

// onlySees reports whether n lists exactly the given members, all alive, and its memberlist has no
// further live member.
func (n *node) onlySees(others []*node) bool {
	if len(n.Members()) != len(others) || n.list.Load().NumMembers() != len(others) {
		return false
	}
	for _, other := range others {
		if n.status(other.name) != Alive {
			return false
		}
	}
	return true
}

// Two clusters whose members joined each other before they had cluster IDs separate again.
func TestMixedPoolsPart(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		both := cluster(t, 6, 6)
		left, right := both[:3], both[3:]
		for i := range left {
			settleCluster(t, left[i], strings.Repeat("a", 32))
			settleCluster(t, right[i], strings.Repeat("b", 32))
		}
		for _, side := range [][]*node{left, right} {
			for _, n := range side {
				n.wait(time.Minute, "the other cluster is gone", func() bool { return n.onlySees(side) })
				if got := strings.Count(n.log.String(), "dropped a gossip member: it belongs to another cluster"); got != 3 {
					t.Errorf("%s says %d times that it drops a member", n.name, got)
				}
			}
		}
		if text := left[0].tryJoin(right[0]); !strings.Contains(text, "clusters cannot be merged") {
			t.Errorf("a join of the other cluster gives %q", text)
		}
		left[0].never(time.Second, "they mix again", func() bool { return len(left[0].Members()) != 3 })

		// An agent that is restarted without any state of its old cluster is admitted at the same
		// address.
		at := right[2].Addr()
		right[2].kill()
		moved := open(t, 5, server, func(cfg *Config) { cfg.Bind = at })
		moved.join(left[1])
		for _, n := range left {
			n.wait(time.Minute, "the moved agent is there", func() bool { return n.status("n5") == Alive })
		}
	})
}

// A join of a recently dropped member of another cluster fails, although that member's address is
// not blocked yet.
func TestJoinOfADroppedMemberFails(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 2, 2)
	began := time.Now()
	if err := nodes[0].DroppedSince(began); err != nil {
		t.Errorf("before anybody was dropped: %v", err)
	}
	for i, n := range nodes {
		settleCluster(t, n, strings.Repeat(string(rune('a'+i)), 32))
	}
	for i, n := range nodes {
		n.wait(time.Minute, "the other is dropped", func() bool { return len(n.Members()) == 1 })
		for _, text := range []string{n.DroppedSince(began).Error(), n.tryJoin(nodes[1-i])} {
			for _, part := range []string{nodes[0].self.cluster(), nodes[1].self.cluster(), nodes[1-i].name, "empty data directory"} {
				if !strings.Contains(text, part) {
					t.Errorf("the error does not say %q: %s", part, text)
				}
			}
		}
		if err := n.DroppedSince(time.Now()); err != nil {
			t.Errorf("since nobody was dropped: %v", err)
		}
	}
}

// A member that announces another cluster only after it has joined is dropped too.
func TestLateStrangerIsDropped(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		nodes := cluster(t, 4, 3)
		for _, n := range nodes[:3] {
			settleCluster(t, n, strings.Repeat("a", 32))
		}
		for _, n := range nodes {
			n.wait(time.Minute, "all know the cluster", func() bool {
				m, _ := n.find("n2")
				return m.Tags[ClusterTag] != ""
			})
		}
		settleCluster(t, nodes[3], strings.Repeat("b", 32))
		for _, n := range nodes[:3] {
			n.wait(time.Minute, "the stranger is gone", func() bool { return n.onlySees(nodes[:3]) })
		}
		nodes[3].wait(time.Minute, "it is alone", func() bool { return nodes[3].onlySees(nodes[3:]) })
	})
}

// memberlist does not announce a dropped member again while it still considers that member alive.
func TestClientFollowsAServerThatItDropped(t *testing.T) {
	t.Parallel()
	former, next := strings.Repeat("a", 32), strings.Repeat("b", 32)
	for _, apart := range []time.Duration{0, dropGrace / 2, dropGrace + time.Millisecond, 10 * time.Second, 2 * blockDuration} {
		t.Run(apart.String(), func(t *testing.T) {
			inVirtualTime(t, func(t testing.TB) {
				nodes := cluster(t, 3, 1)
				client := nodes[2]
				for _, n := range nodes[:2] {
					settleCluster(t, n, next)
					client.wait(time.Minute, "the tag has arrived", func() bool { return belongs(client, n.name, next) })
				}
				settleCluster(t, client, former)
				client.wait(time.Minute, "the others are dropped", func() bool { return len(client.Members()) == 1 })
				time.Sleep(apart)

				settleCluster(t, client, "")
				client.wait(time.Minute, "the server is a member again", func() bool { return belongs(client, "n0", next) })
				settleCluster(t, client, next)
				for _, n := range nodes {
					n.wait(time.Minute, "the pool is whole", func() bool { return n.onlySees(nodes) })
				}
			})
		})
	}
}

// A restored record must agree with memberlist, because nothing would correct it later.
func TestDroppedMemberReturnsOnlyAsMemberlistHasIt(t *testing.T) {
	t.Parallel()
	for steps, want := range map[string]Status{
		"drop rumor":                 Alive,
		"replace drop rumor":         Alive,
		"drop rumor die":             Failed,
		"crash drop rumor":           Failed,
		"drop force-leave rumor die": Left,
		"drop die rumor":             None,
		"die drop rumor":             None,
		"drop move rumor":            None,
		"drop retag rumor":           None,
	} {
		inVirtualTime(t, func(t testing.TB) {
			nodes := cluster(t, 2, 1)
			n, other := nodes[0], nodes[1]
			c, rumor := other.self.candidate(), *other.list.Load().LocalNode()
			other.kill()
			locked := func(edit func(r *record)) {
				n.table.mu.Lock()
				defer n.table.mu.Unlock()
				edit(n.table.records[c.name])
			}
			for step := range strings.FieldsSeq(steps) {
				var err error
				switch step {
				case "drop":
					locked(func(r *record) {
						n.foreign.drop(r, c.meta)
						n.foreign.clusterChanged()
					})
				case "replace":
					locked(func(r *record) { n.replaced.markSuperseded(r, c) })
				case "crash":
					locked(func(r *record) { r.crashed = true })
				case "force-leave":
					left := sharedMember{name: c.name, addr: c.at.Addr(), port: c.at.Port(), meta: rumor.Meta, leaveAt: 1}
					locked(func(*record) { n.table.addAbsent(&left, c.meta, time.Now()) })
				case "die":
					n.wait(time.Minute, "memberlist has failed the member", func() bool { return n.list.Load().NumMembers() == 1 })
				case "move":
					rumor.Port++
				case "retag":
					c.meta.tags = maps.Clone(c.meta.tags)
					c.meta.tags[UnsyncedTag] = "1"
					rumor.Meta, err = c.meta.encode()
				case "rumor":
					changed, cancel := n.Subscribe()
					err = delegate{n.Pool}.NotifyAlive(&rumor)
					cancel()
					if want != None && len(changed) == 0 {
						t.Errorf("%s: subscribers were not notified", steps)
					}
				}
				if err != nil {
					t.Fatalf("%s: %v", steps, err)
				}
			}
			if got := n.status(c.name); got != want {
				t.Errorf("%s: got %v, want %v", steps, got, want)
			}
			if err := n.DroppedSince(time.Time{}); want != None && err != nil {
				t.Errorf("%s: joins are still refused: %v", steps, err)
			}
		})
	}
}

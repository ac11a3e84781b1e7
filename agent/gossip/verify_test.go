package gossip

import (
	"testing"
	"time"
)

// withRumor runs a scenario in which a new server has learned of a client agent only indirectly,
// from another client agent.
func withRumor(t *testing.T, scenario func(t testing.TB, newcomer, client *node, rumor *Member)) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		defaults := func(cfg *Config) { cfg.Timing = DefaultTiming() }
		nodes := cluster(t, 2, 0, defaults)
		time.Sleep(time.Minute) // the exchanges that follow a join end
		newcomer := open(t, 2, defaults, server)
		newcomer.join(nodes[0])
		rumor, _ := newcomer.find(nodes[1].name)
		scenario(t, newcomer, nodes[1], &rumor)
	})
}

func TestVerifyContactsTheMember(t *testing.T) {
	withRumor(t, func(t testing.TB, newcomer, client *node, rumor *Member) {
		if newcomer.Verify(rumor) || newcomer.Verify(&Member{Name: "unknown"}) {
			t.Error("a member is verified without contact")
		}
		time.Sleep(20 * lanLatency) // enough for a state exchange, but not for a probe to start
		if !newcomer.Verify(rumor) {
			t.Error("a running member is not verified after a state exchange")
		}
		moved := *rumor
		moved.Port++
		if newcomer.Verify(&moved) {
			t.Error("an entry with another address is verified")
		}
		client.kill()
		newcomer.waitAll(time.Minute, Failed, client)
		if newcomer.Verify(rumor) {
			t.Error("a failed member is verified")
		}
	})
}

func TestVerifyRejectsAnEarlierProcess(t *testing.T) {
	withRumor(t, func(t testing.TB, newcomer, client *node, rumor *Member) {
		client.kill()
		open(t, 1, func(cfg *Config) { cfg.Bind, cfg.Self.Tags[UnsyncedTag] = rumor.AddrPort(), "1" })
		if len(newcomer.Reach(t.Context(), []string{client.name})) != 1 {
			t.Fatal("the new process does not respond to pings")
		}
		for range 200 {
			if newcomer.Verify(rumor) {
				t.Fatal("the entry of the earlier process is verified")
			}
			time.Sleep(100 * time.Millisecond)
		}
		if current, _ := newcomer.find(client.name); !newcomer.Verify(&current) {
			t.Errorf("the entry of the new process is not verified: %+v", current)
		}
	})
}

func TestVerifyStartsNoExchangeDuringALeave(t *testing.T) {
	withRumor(t, func(t testing.TB, newcomer, _ *node, rumor *Member) {
		go func() { _ = newcomer.Leave(t.Context()) }()
		for range 2 {
			time.Sleep(20 * lanLatency)
			if newcomer.Verify(rumor) {
				t.Error("a leaving server has exchanged state")
			}
		}
	})
}

// A member that only other servers reach must still be able to return.
func TestVerifyWithoutContact(t *testing.T) {
	for name, c := range map[string]struct{ age, wait time.Duration }{
		"a new entry":      {0, 10 * time.Second},
		"after one minute": {time.Minute, 10 * time.Second},
		"an old entry":     {5 * time.Minute, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withRumor(t, func(t testing.TB, newcomer, client *node, _ *Member) {
				networkOf(t).Cut(newcomer.host(), client.host())
				networkOf(t).Cut(client.host(), newcomer.host())
				time.Sleep(c.age)
				if err := client.SetTags(map[string]string{"zone": "a"}); err != nil { // must not renew the entry's age
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				for waited := time.Duration(0); waited <= c.wait; waited += time.Second {
					current, _ := newcomer.find(client.name)
					if got := newcomer.Verify(&current); got != (waited == c.wait) {
						t.Errorf("Verify returns %t after %v, want a wait of %v", got, waited, c.wait)
					}
					time.Sleep(time.Second)
				}
			})
		})
	}
}

// A server that has forgotten a failed member accepts any old gossip about it.
func TestVerifyAfterAnAbsence(t *testing.T) {
	for name, c := range map[string]struct {
		absence            time.Duration
		restarted, trusted bool
	}{
		"short":     {absence: DefaultTiming().PushPullInterval - time.Second, trusted: true},
		"long":      {absence: DefaultTiming().PushPullInterval},
		"restarted": {absence: time.Hour, restarted: true, trusted: true},
	} {
		t.Run(name, func(t *testing.T) {
			withRumor(t, func(t testing.TB, server, client *node, rumor *Member) {
				server.Verify(rumor)
				time.Sleep(rumorTime)
				server.table.mu.Lock()
				r := server.table.records[client.name]
				m := r.meta
				if c.restarted {
					m.incarnation++
				}
				server.table.died(client.name, time.Now().Add(-c.absence))
				server.table.joined(client.name, r.addrPort(), r.raw, m, time.Now())
				server.table.mu.Unlock()
				if got := server.Verify(rumor); got != c.trusted {
					t.Errorf("Verify returns %t before a state exchange", got)
				}
				time.Sleep(20 * lanLatency)
				if !server.Verify(rumor) {
					t.Error("the member is not verified after a state exchange")
				}
			})
		})
	}
}

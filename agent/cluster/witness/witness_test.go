package witness

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

var (
	staleRead   = &rpc.QueryRequest{Query: []byte{1}, Options: mvcc.ReadOptions{Mode: mvcc.Stale}}
	defaultRead = &rpc.QueryRequest{Query: []byte{1}}
	statusCall  = &rpc.QueryRequest{Query: method.Status.Request()}
	write       = &rpc.QueryRequest{}
	remoteWrite = &rpc.QueryRequest{Options: mvcc.ReadOptions{Datacenter: "dc2"}}
)

func isRefusal(err error) bool {
	_, ok := errors.AsType[*RefusalError](err)
	return ok
}

// refusingAgent returns an agent that has used the server own, and now refuses its outdated copy.
func refusingAgent(t *testing.T) (a *testAgent, own, outdated *testServer) {
	own, outdated = newServer(1, ownCluster, 1), newServer(2, ownCluster, 2)
	a = newAgent(t, "", own, outdated)
	a.learn(t, own)
	a.list(outdated)
	if err := a.connect(outdated)(write); !isRefusal(err) || !a.excludes(outdated) {
		t.Fatalf("a write to the copy returns %v", err)
	}
	synctest.Wait()
	return a, own, outdated
}

func TestRefusalIsExplained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, outdated := refusingAgent(t)
		time.Sleep(time.Minute + time.Second/4)
		if err := a.Err(); mvcc.CodeOf(err) != mvcc.NoLeader || err.Error() != "No known Consul servers: this agent refuses the server at 10.0.0.2:8301 "+
			"for another 9m0s, because the server has an outdated copy of the data, which lacks writes that the agent has seen. "+
			`Start the agent's former servers. If they are gone for good, run "muster join 10.0.0.20:8301" on the server at 10.0.0.2` {
			t.Errorf("the agent's error is %q", err)
		}
		if got := outdated.Warning(); !strings.HasPrefix(got, "A client agent refuses this server for another 9m0s, because the server has an outdated copy") {
			t.Errorf("the server's warning is %q", got)
		}
		if a.disconnected != 1 {
			t.Errorf("the agent has closed its connections %d times", a.disconnected)
		}

		outdated.down.Store(true)
		time.Sleep(4 * updateInterval)
		if a.Err() != nil || outdated.Warning() != "" {
			t.Errorf("after the stop of the copy, the error is %v, and the warning %q", a.Err(), outdated.Warning())
		}
		if time.Sleep(refusalExpiry); a.excludes(outdated) {
			t.Error("the stopped copy stays excluded")
		}
	})
}

func TestRefusalEnds(t *testing.T) {
	for name, c := range map[string]struct {
		act   func(a *testAgent, outdated *testServer)
		after time.Duration
	}{
		"by itself": {func(*testAgent, *testServer) {}, maxRefusal},
		"a join at the server": {func(_ *testAgent, s *testServer) {
			_ = s.Responder.Join(func() error { return errors.New("rejected") })
		}, 0},
		"a join at the agent": {func(a *testAgent, s *testServer) {
			_ = a.Join(func() error {
				time.Sleep(3 * updateInterval)
				_, err := a.Pool.Join(t.Context(), []string{s.self.AddrPort().String()})
				return err
			})
		}, 0},
		"not by a failed join at the agent": {func(a *testAgent, _ *testServer) { _ = a.Join(func() error { return errors.New("no response") }) }, maxRefusal},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, _, outdated := refusingAgent(t)
				c.act(a, outdated)
				if c.after > 0 {
					if time.Sleep(c.after - time.Second); a.Err() == nil || !a.excludes(outdated) {
						t.Fatal("the refusal has ended early")
					}
				}
				time.Sleep(2 * updateInterval)
				if err := errors.Join(a.Err(), a.connect(outdated)(write)); err != nil || !a.lists(outdated) || a.excludes(outdated) {
					t.Errorf("the refusal lasts: %v", err)
				}
			})
		})
	}
}

// After the return of its own server, an agent must not follow the copy, however much time passes.
func TestReturnEndsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, own, outdated := refusingAgent(t)
		time.Sleep(maxRefusal/2 + updateInterval/2) // between two requests to the copy
		a.learn(t, own)
		if err := a.Err(); err != nil {
			t.Error(err)
		}
		_ = outdated.Responder.Join(func() error { return nil })
		_ = a.Join(func() error { return nil })
		time.Sleep(maxRefusal)
		if a.memory.Position != own.PositionAt(10) || a.excludes(outdated) {
			t.Errorf("the memory is %+v, and the copy is excluded: %t", a.memory, a.excludes(outdated))
		}
		a.learn(t, own)
		a.list(outdated)
		if err := a.connect(outdated)(write); !isRefusal(err) || !strings.Contains(err.Error(), "10m0s") {
			t.Errorf("during the next outage, a write to the copy returns %v", err)
		}
	})
}

func TestGuard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, moved, second := newServer(1, ownCluster, 1), newServer(2, ownCluster, 1), newServer(3, otherCluster, 3)
		a := newAgent(t, "", own, moved, second)
		expect := func(what string, err error, permitted bool) {
			t.Helper()
			if (err == nil) != permitted {
				t.Errorf("%s returns %v", what, err)
			}
		}
		a.learn(t, own)
		expect("a write to a known server", a.connect(own)(write), true)
		expect("a relay to a known server", a.Admit(t.Context(), own.self), true)
		if n := own.calls.Load(); n != 1 {
			t.Errorf("the known server was called %d times", n)
		}

		own.leader.Store(nil)
		moved.leader.Store(nil)
		a.list(own, moved)
		expect("a write to a known server beside an unknown one", a.connect(own)(write), false)
		toMoved := a.connect(moved)
		for name, r := range map[string]*rpc.QueryRequest{"a stale read": staleRead, "a status request": statusCall, "a write to another datacenter": remoteWrite} {
			expect(name+" without a leader", toMoved(r), true)
		}
		for name, r := range map[string]*rpc.QueryRequest{
			"a write": write, "a read": defaultRead, "a restore": {Query: method.Restore.Request()}, "a request for changes": {Query: method.Differences.Request()},
		} {
			expect(name+" without a leader", toMoved(r), false)
		}
		if n := moved.calls.Load(); n != 1 {
			t.Errorf("the calls have caused %d comparisons at once", n)
		}
		expect("a relay without a leader", a.Admit(t.Context(), moved.self), false)

		second.leader.Store(nil)
		a.list(second)
		expect("a stale read of another cluster", a.connect(second)(staleRead), false)
		expect("a keepalive call", a.connect(second)(&rpc.QueryRequest{Query: method.Keepalive.Request()}), true)
		second.leader.Store(second)
		if err := a.Admit(t.Context(), second.self); !isRefusal(err) || a.MayAdopt(otherCluster) || !a.MayAdopt(ownCluster) {
			t.Errorf("a relay to a second cluster returns %v", err)
		}

		// The pool lists a server of the same name at the known address, but the connection leads to another.
		own.leader.Store(own)
		outdated := newServer(1, ownCluster, 2)
		outdated.self.Addr = host(4).Addr()
		outdated.down.Store(true)
		a.list(own)
		expect("a write on a connection to another address", a.connect(outdated)(write), false)

		moved.leader.Store(moved)
		a.list(moved)
		time.Sleep(retryPause)
		expect("a write to a moved server", toMoved(write), true)
	})
}

func TestAcknowledgmentKeepsTheMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own := newServer(1, ownCluster, 1)
		a := newAgent(t, "", own)
		a.learn(t, own)
		_, receive := a.Watch(t.Context())
		if err := receive([]byte(acknowledgment)); err != nil || a.MayAdopt(otherCluster) {
			t.Errorf("an acknowledgment has erased the memory, or returns %v", err)
		}
	})
}

// A frozen agent reads old statements when it resumes. They do not show that the cluster had a
// leader until then.
func TestLateStatement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, began := newAgent(t, ""), time.Now()
		_, receive := a.Watch(t.Context())
		time.Sleep(time.Minute)
		if err := receive(encode(Statement{Cluster: ownCluster, Led: time.Hour, Elapsed: time.Second})); err != nil {
			t.Fatal(err)
		}
		if want := began.Add(time.Second); !a.memory.Seen.Equal(want) || !a.memory.Led[0].To.Equal(want) {
			t.Errorf("the memory is %+v, want an end at %v", a.memory, want)
		}
	})
}

func TestMemoryIsSaved(t *testing.T) {
	path := filepath.Join(t.TempDir(), "serf", "witness.json")
	synctest.Test(t, func(t *testing.T) {
		own, outdated := newServer(1, ownCluster, 1), newServer(2, ownCluster, 1)
		a := newAgent(t, path, own, outdated)
		saves := 0
		for range 150 {
			own.write()
			if a.learn(t, own); os.Remove(path) == nil {
				saves++
			}
		}
		if saves != 3 {
			t.Errorf("the agent has saved its memory %d times in 150 s, want once at the start and once a minute", saves)
		}
		a.stop()

		outdated.last.Store(own.last.Load() - 1)
		a = newAgent(t, path, own, outdated)
		a.list(outdated)
		if err := a.connect(outdated)(write); !isRefusal(err) {
			t.Errorf("after a restart, a write to a copy returns %v", err)
		}
		a.stop()

		if err := os.WriteFile(path, []byte(`{"Cluster": "a", "Voters": 7}`), 0o600); err != nil {
			t.Fatal(err)
		}
		if !newAgent(t, path).MayAdopt(otherCluster) {
			t.Error("the agent relies on a damaged file")
		}
	})
}

// An agent's gossip can still list the old host of a server when the moved server makes a statement.
func TestOutdatedGossipMakesNoServerKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		moved, outdated := newServer(1, ownCluster, 1), newServer(2, ownCluster, 2)
		a := newAgent(t, "", moved, outdated)
		a.list(moved, outdated)
		if err := a.compare(t.Context(), a.request(), moved.call); err != nil {
			t.Fatal(err)
		}
		if err := a.connect(outdated)(write); !isRefusal(err) {
			t.Errorf("a write to the old host returns %v", err)
		}
	})
}

func TestRefusalEndsDespiteRestarts(t *testing.T) {
	for name, c := range map[string]struct {
		uptime, want time.Duration
		killed       bool
	}{
		"stopped":                {150 * time.Second, maxRefusal, false},
		"killed":                 {150 * time.Second, maxRefusal, true}, // each run counts as three minutes
		"killed before a minute": {20 * time.Second, 200 * time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				own, outdated := newServer(1, ownCluster, 1), newServer(2, ownCluster, 2)
				a := newAgent(t, filepath.Join(dir, "witness.json"), own, outdated)
				a.learn(t, own)
				a.stop()
				for began := time.Now(); ; {
					a = newAgent(t, a.Path, own, outdated)
					a.list(outdated)
					if err := a.connect(outdated)(write); !isRefusal(err) || time.Since(began) > c.want {
						if err != nil || time.Since(began) != c.want {
							t.Errorf("after %v, a write returns %v; want the first success after %v", time.Since(began), err, c.want)
						}
						return
					}
					time.Sleep(c.uptime)
					if c.killed {
						a.kill(t)
					}
					a.stop()
				}
			})
		})
	}
}

// kill stops an agent, and undoes the save at its stop.
func (a *testAgent) kill(t *testing.T) {
	synctest.Wait()
	before := readFile[record](a.Path)
	a.stop()
	if err := writeFile(a.Path, before); err != nil {
		t.Fatal(err)
	}
}

// A wait that is over must not shorten the refusal during the next outage.
func TestSavedWaitEnds(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *testAgent, *testServer){
		"the server returns":   func(t *testing.T, a *testAgent, own *testServer) { a.learn(t, own) },
		"no server is refused": func(*testing.T, *testAgent, *testServer) { time.Sleep(maxRefusal + saveInterval) },
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "witness.json")
			synctest.Test(t, func(t *testing.T) {
				own, outdated := newServer(1, ownCluster, 1), newServer(2, ownCluster, 2)
				a := newAgent(t, path, own, outdated)
				a.learn(t, own)
				for range 2 {
					a.list(outdated)
					if err := a.connect(outdated)(write); !isRefusal(err) || !strings.Contains(err.Error(), "10m0s") {
						t.Fatalf("a write to the copy returns %v", err)
					}
					time.Sleep(maxRefusal / 2)
					a.stop()
					a = newAgent(t, path, own, outdated)
					end(t, a, own)
					a.kill(t)
					a = newAgent(t, path, own, outdated)
				}
			})
		})
	}
}

// lockedPool reports a change of the excluded servers that is made without the witness's lock.
// Another goroutine could then readmit a server before its exclusion, which nothing would end.
type lockedPool struct {
	agentPool
	t *testing.T
}

func (p lockedPool) expectLock() {
	if p.a.mu.TryLock() {
		p.a.mu.Unlock()
		p.t.Error("the excluded servers change without the lock")
	}
}

func (p lockedPool) Exclude(id string, at netip.AddrPort) {
	p.expectLock()
	p.agentPool.Exclude(id, at)
}

func (p lockedPool) Readmit(at netip.AddrPort) {
	p.expectLock()
	p.agentPool.Readmit(at)
}

func TestExclusionsChangeUnderTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, outdated := newServer(1, ownCluster, 1), newServer(2, ownCluster, 2)
		a := newAgent(t, "", own, outdated)
		a.Pool = lockedPool{agentPool{a}, t}
		a.learn(t, own)
		a.list(outdated)
		if err := a.connect(outdated)(write); !isRefusal(err) || !a.excludes(outdated) {
			t.Fatalf("a write to the copy returns %v", err)
		}
		synctest.Wait()
		if err := a.Join(func() error { return nil }); err != nil || a.excludes(outdated) {
			t.Errorf("the join returns %v, or leaves the copy excluded", err)
		}
	})
}

func TestMemoryBelongsToADatacenter(t *testing.T) {
	path := filepath.Join(t.TempDir(), "witness.json")
	open := func(datacenter string) *Witness {
		return Open(Config{Path: path, Datacenter: datacenter, Logger: slog.New(slog.DiscardHandler)})
	}
	// This is the file of release 0.17, which names no datacenter.
	if err := os.WriteFile(path, []byte(`{"Cluster":"`+ownCluster+`","Voters":["10.0.0.1:8301"]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	w := open("dc1")
	if w.MayAdopt(otherCluster) {
		t.Error("an upgrade has erased the memory")
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	w.unsaved = true
	w.keepSaved(stopped)
	if open("dc1").MayAdopt(otherCluster) || !open("dc2").MayAdopt(otherCluster) {
		t.Error("the saved memory must apply in dc1, and not in dc2")
	}
}

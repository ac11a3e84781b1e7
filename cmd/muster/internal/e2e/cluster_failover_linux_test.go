package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/gossip"
)

// failoverRounds is how many times the failover tests measure each kind of failure.
var failoverRounds = flag.Int("failover", 0, "how often TestFailover measures each loss; 0 skips it")

const (
	// failoverSlack is the factor by which a measured time may exceed its goal before the test
	// fails. It is large because the machine may be busy, and the logged times are meant for people
	// to judge.
	failoverSlack = 5
	// failoverPool is the number of agents, including three servers, in the cluster in which client
	// agents fail.
	failoverPool = 10
	// failoverPause is the pause between two rounds, which lets the cluster settle.
	failoverPause = time.Second
	// lookOften is the polling interval during a measurement.
	lookOften = 2 * time.Millisecond
)

// times holds repeated measurements of one duration, and the goal for their median.
type times struct {
	name  string
	goal  time.Duration // target for the median
	taken []time.Duration
}

func (m *times) add(t testing.TB, d time.Duration) {
	t.Logf("%s: %s", m.name, d.Round(time.Millisecond))
	m.taken = append(m.taken, d)
}

// report logs the median and the longest measurement. It fails the test if the median exceeds
// failoverSlack times the goal.
func (m *times) report(t testing.TB) {
	t.Helper()
	if len(m.taken) == 0 {
		t.Errorf("%s: nothing was measured", m.name)
		return
	}
	slices.Sort(m.taken)
	median, worst := m.taken[len(m.taken)/2], m.taken[len(m.taken)-1]
	t.Logf("RESULT %s: median %.3f s, worst of %d %.3f s (goal %.1f s)", m.name, median.Seconds(), len(m.taken), worst.Seconds(), m.goal.Seconds())
	if median > failoverSlack*m.goal {
		t.Errorf("%s: the median is %s, more than %d times the goal", m.name, median, failoverSlack)
	}
}

// TestFailoverOfLeader measures how soon the cluster accepts writes again after it loses its
// leader.
func TestFailoverOfLeader(t *testing.T) {
	if *failoverRounds == 0 {
		t.Skip("it measures: give -failover")
	}
	for _, c := range []struct {
		name string
		goal time.Duration
		lose func(t *testing.T, f *proctest.Cluster, old, survivor *proctest.Agent) time.Duration
	}{
		{"kill -9 of the leader", time.Second, func(t *testing.T, f *proctest.Cluster, old, survivor *proctest.Agent) time.Duration {
			began := time.Now()
			old.Signal(t, syscall.SIGKILL)
			took := timeFirstWrite(t, survivor, began)
			old.Wait(t)
			old.Start(t)
			return took
		}},
		{"stop of the leader", time.Second, func(t *testing.T, f *proctest.Cluster, old, survivor *proctest.Agent) time.Duration {
			began := time.Now()
			old.Signal(t, syscall.SIGSTOP)
			took := timeFirstWrite(t, survivor, began)
			old.Signal(t, syscall.SIGCONT)
			return took
		}},
		{"graceful leave of the leader", 300 * time.Millisecond, leaveLeader},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := startFastCluster(t, 3, 0, "")
			m := times{name: c.name, goal: c.goal}
			for round := range *failoverRounds {
				old := f.Leader(t)
				survivor := f.Followers(old)[round%2]
				for _, v := range f.Servers {
					eventually(t, settleLimit, "every server is connected", func(ctx context.Context) error { return writeKey(ctx, v, "warm") })
				}
				<-time.After(failoverPause)
				m.add(t, c.lose(t, f, old, survivor))
				f.AwaitHealthy(t)
			}
			m.report(t)
		})
	}
}

// timeFirstWrite retries a write until the agent acknowledges it, and returns the time since began.
func timeFirstWrite(t *testing.T, v *proctest.Agent, began time.Time) time.Duration {
	t.Helper()
	eventually(t, recoverLimit, "a write is taken again", func(ctx context.Context) error { return writeKey(ctx, v, "first") })
	return time.Since(began)
}

// leaveLeader makes the leader leave the cluster, and returns the longest gap between two
// consecutive acknowledged writes. It measures a gap because writes keep succeeding until the
// leader transfers leadership.
func leaveLeader(t *testing.T, _ *proctest.Cluster, old, survivor *proctest.Agent) time.Duration {
	ctx, cancel := context.WithTimeout(t.Context(), recoverLimit)
	defer cancel()
	gaps := make(chan time.Duration, 1)
	gone := make(chan struct{})
	go func() {
		longest, last := time.Duration(0), time.Now()
		for after := 0; after < 20 && ctx.Err() == nil; {
			if writeKey(ctx, survivor, "meanwhile") == nil {
				longest, last = max(longest, time.Since(last)), time.Now()
				select {
				case <-gone:
					after++
				default:
				}
			}
		}
		gaps <- longest
	}()
	began := time.Now()
	if err := old.Client.Agent().Leave(); err != nil {
		t.Error(err)
	}
	t.Logf("the leave was answered after %s", time.Since(began).Round(time.Millisecond))
	old.Wait(t)
	close(gone)
	longest := <-gaps
	old.Start(t)
	return longest
}

// TestFailoverOfClient measures how soon a lost client agent becomes critical in the catalog, is
// shown as failed in the member list, and disappears from DNS.
func TestFailoverOfClient(t *testing.T) {
	if *failoverRounds == 0 {
		t.Skip("it measures: give -failover")
	}
	f := startFastCluster(t, 3, failoverPool-3, "")
	for _, v := range f.Clients {
		offerService(t, v)
	}
	server := f.Servers[0]
	lost := func(name string, goal time.Duration, status gossip.Status, lose, back func(v *proctest.Agent)) {
		t.Run(name, func(t *testing.T) {
			whole := times{name: name, goal: goal}
			for round := range *failoverRounds {
				v := f.Clients[round%len(f.Clients)]
				awaitOffered(t, server, v)
				<-time.After(failoverPause)
				began := time.Now()
				lose(v)
				var took [3]time.Duration
				eventually(t, recoverLimit, v.Name+" is missed", func(ctx context.Context) error {
					for i, seen := range seesMissing(ctx, server, v, status) {
						if seen && took[i] == 0 {
							took[i] = time.Since(began)
						}
					}
					if slices.Min(took[:]) == 0 {
						return fmt.Errorf("catalog, members and DNS say so after %v", took)
					}
					return nil
				})
				t.Logf("catalog %s, members %s, DNS %s", took[0].Round(time.Millisecond), took[1].Round(time.Millisecond), took[2].Round(time.Millisecond))
				whole.add(t, slices.Max(took[:]))
				back(v)
			}
			whole.report(t)
			f.AwaitHealthy(t)
		})
	}
	again := func(v *proctest.Agent) { v.Start(t); offerService(t, v) }
	lost("kill -9 of a client agent", 1500*time.Millisecond, gossip.Failed,
		func(v *proctest.Agent) { v.Stop(t, syscall.SIGKILL) }, again)
	lost("graceful leave of a client agent", 500*time.Millisecond, gossip.Left,
		func(v *proctest.Agent) {
			go func() { _ = v.Client.Agent().Leave() }() // the test checks the effect instead of the error
		},
		func(v *proctest.Agent) { v.Wait(t); again(v) })
	lost("a silent host in a pool of ten", 8*time.Second, gossip.Failed,
		func(v *proctest.Agent) { v.Signal(t, syscall.SIGSTOP) }, func(v *proctest.Agent) { v.Signal(t, syscall.SIGCONT) })
	t.Run("restart within a second", func(t *testing.T) { restartSoon(t, f) })
}

// restartSoon kills client agents and restarts each within a second. It fails the test if any of
// them becomes critical.
func restartSoon(t *testing.T, f *proctest.Cluster) {
	server := f.Servers[0]
	var longest time.Duration
	for round := range *failoverRounds {
		v := f.Clients[round%len(f.Clients)]
		awaitOffered(t, server, v)
		ctx, cancel := context.WithCancel(t.Context())
		bad := make(chan string, 1)
		go func() {
			defer close(bad)
			for ctx.Err() == nil {
				checks, _, err := server.Client.Health().Node(v.Name, (&api.QueryOptions{}).WithContext(ctx))
				for _, c := range checks {
					if err == nil && c.CheckID == "serfHealth" && c.Status != api.HealthPassing {
						bad <- c.Status + ": " + c.Output
						return
					}
				}
				<-time.After(lookOften)
			}
		}()
		began := time.Now()
		v.Kill(t)
		<-time.After(time.Duration(round%len(f.Clients)) * 100 * time.Millisecond)
		v.Start(t)
		eventually(t, settleLimit, v.Name+" answers again", func(ctx context.Context) error {
			_, err := agentSelf(ctx, v)
			return err
		})
		took := time.Since(began)
		longest = max(longest, took)
		offerService(t, v)
		<-time.After(3 * time.Second) // longer than the detection of a failure takes
		cancel()
		if text, was := <-bad; was && took < time.Second {
			t.Errorf("%s was back after %s, and was %s", v.Name, took, text)
		} else if was {
			t.Logf("%s was back only after %s, and was %s", v.Name, took, text)
		}
	}
	t.Logf("RESULT restart within a second: %d rounds, back after %.3f s at most", *failoverRounds, longest.Seconds())
}

// offerService registers a service named "at-NAME" with the agent, where NAME is the agent's name.
func offerService(t testing.TB, v *proctest.Agent) {
	t.Helper()
	eventually(t, settleLimit, v.Name+" takes a registration", func(ctx context.Context) error {
		return v.Client.Agent().ServiceRegisterOpts(&api.AgentServiceRegistration{Name: "at-" + v.Name, Port: 80}, api.ServiceRegisterOpts{}.WithContext(ctx))
	})
}

// awaitOffered waits until agent v reports that the agent other is alive, passes its checks, and
// has its service in DNS.
func awaitOffered(t testing.TB, v *proctest.Agent, other *proctest.Agent) {
	t.Helper()
	eventually(t, recoverLimit, other.Name+" is there", func(ctx context.Context) error {
		reply, err := lookupDNS(ctx, v, "at-"+other.Name+".service.consul.", dns.TypeSRV)
		if err == nil && len(reply.Answer) == 0 {
			err = errors.New("it is not in DNS")
		}
		if err == nil && slices.Contains(seesMissing(ctx, v, other, gossip.Failed), true) {
			err = errors.New("it is missed")
		}
		return err
	})
}

// seesMissing returns three observations that agent v makes of the agent other: whether it is
// critical in the catalog or absent from it, whether it has the given status in the member list,
// and whether it is absent from DNS.
func seesMissing(ctx context.Context, v *proctest.Agent, other *proctest.Agent, status gossip.Status) []bool {
	out := make([]bool, 3)
	if checks, _, err := v.Client.Health().Node(other.Name, (&api.QueryOptions{}).WithContext(ctx)); err == nil {
		out[0] = len(checks) == 0
		for _, c := range checks {
			out[0] = out[0] || c.CheckID == "serfHealth" && c.Status == api.HealthCritical
		}
	}
	if members, err := v.Client.Agent().Members(false); err == nil {
		for _, m := range members {
			out[1] = out[1] || m.Name == other.Name && m.Status == int(status)
		}
	}
	if reply, err := lookupDNS(ctx, v, "at-"+other.Name+".service.consul.", dns.TypeSRV); err == nil {
		out[2] = len(reply.Answer) == 0
	}
	return out
}

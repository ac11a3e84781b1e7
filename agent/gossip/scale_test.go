package gossip

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/internal/testenv"
)

// paced returns an option that divides the default gossip and probe intervals by factor.
func paced(factor int) func(*Config) {
	return func(cfg *Config) {
		d := DefaultTiming()
		f := time.Duration(factor)
		d.GossipInterval /= f
		d.ProbeInterval /= f
		d.ProbeTimeout /= f
		d.PushPullInterval /= f
		cfg.Timing = d
		cfg.Timing.LeaveSettle = 5 * time.Second
	}
}

// No live member fails while 10% of the packets are lost, and packets are also duplicated and
// reordered.
func TestNoFalseFailuresUnderLoss(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		const factor, while = 2, 3 * time.Second
		network := networkOf(t)
		nodes := cluster(t, 10, 3, paced(factor))
		joining := network.Traffic().Datagrams
		network.Change(func(c *memnet.Conditions) { c.Loss, c.Duplication, c.Jitter = 0.1, 0.05, 10*time.Millisecond/factor })
		failed := make(chan string, len(nodes))
		var group sync.WaitGroup
		end := time.Now().Add(while)
		for _, n := range nodes {
			group.Go(func() {
				changed, cancel := n.Subscribe()
				defer cancel()
				for left := time.Until(end); left > 0; left = time.Until(end) {
					select {
					case <-changed:
					case <-time.After(left):
					}
					for _, m := range n.Members() {
						if m.Status != Alive {
							failed <- fmt.Sprintf("%s sees %s as %s", n.name, m.Name, m.Status)
							return
						}
					}
				}
			})
		}
		group.Wait()
		close(failed)
		for what := range failed {
			t.Fatalf("%s", what)
		}
		if sent := network.Traffic(); sent.Lost < (sent.Datagrams-joining)/20 {
			t.Errorf("only %d of %d packets were lost", sent.Lost, sent.Datagrams)
		}
	})
}

// With default timing, an unresponsive host is detected, but not before its suspicion
// timeout. BenchmarkSilentHost measures how long that takes.
func TestSilentHostWithRealTimings(t *testing.T) {
	t.Parallel()
	const pools, lost = 4, 2
	var took []time.Duration
	for range pools {
		inVirtualTime(t, func(t testing.TB) {
			nodes := cluster(t, 10, 3, paced(1))
			for range lost {
				last := nodes[len(nodes)-1]
				nodes = nodes[:len(nodes)-1]
				begun := time.Now()
				networkOf(t).Isolate(last.host())
				for _, n := range nodes {
					n.waitAll(60*time.Second, Failed, last)
				}
				took = append(took, time.Since(begun))
			}
		})
	}
	slices.Sort(took)
	t.Logf("all saw the silence after %s", took)
	if len(took) != pools*lost {
		t.Fatalf("%d of %d hosts failed", len(took), pools*lost)
	}
	if first := took[0]; first < 4*time.Second {
		t.Errorf("one failed after %s", first)
	}
	if median := took[len(took)/2]; median > 20*time.Second {
		t.Errorf("the median is %s", median)
	}
}

func TestLeaveIsQuickWithRealTimings(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		nodes := cluster(t, 10, 3, paced(1))
		var took []time.Duration
		for len(nodes) > 5 {
			last := nodes[len(nodes)-1]
			nodes = nodes[:len(nodes)-1]
			begun := time.Now()
			done := make(chan error, 1)
			go func() { done <- last.Leave(t.Context()) }()
			for _, n := range nodes {
				n.waitAll(maxWait, Left, last)
			}
			took = append(took, time.Since(begun))
			if err := <-done; err != nil {
				t.Error(err)
			}
			last.end()
		}
		slices.Sort(took)
		t.Logf("all saw the leave after %s", took)
		if median := took[len(took)/2]; median > 3*time.Second { // the median is normally about 0.1 s
			t.Errorf("the median is %s", median)
		}
	})
}

// A member that no server can reach stays alive while another member reaches it.
func TestUnreachableForServersIsNotDeath(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		network := networkOf(t)
		nodes := cluster(t, 4, 1, paced(2))
		network.Cut(nodes[0].host(), nodes[3].host())
		network.Cut(nodes[3].host(), nodes[0].host())
		nodes[0].never(5*time.Second, "it fails", func() bool { return nodes[0].status("n3") != Alive })
	})
}

func TestManyJoinAtOnce(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("100 pools")
	}
	// This test is not parallel, because the burst of joins would take CPU time from the members of
	// other tests.
	const many = 100
	var log lines
	quiet := func(cfg *Config) {
		cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	first := open(t, 0, paced(1), server, quiet)
	nodes := []*node{first}
	for i := 1; i < many; i++ {
		nodes = append(nodes, open(t, i, paced(1), quiet))
	}
	begun := time.Now()
	var group sync.WaitGroup
	errs := make([]error, many)
	for i, n := range nodes[1:] {
		group.Go(func() {
			var got int
			if got, errs[i] = n.Join(t.Context(), []string{first.Addr().String()}); got != 1 && errs[i] == nil {
				errs[i] = fmt.Errorf("it joined %d", got)
			}
		})
	}
	group.Wait()
	for i, err := range errs {
		if err != nil {
			t.Errorf("n%d: %v", i+1, err)
		}
	}
	t.Logf("all joined after %s", time.Since(begun))
	for _, n := range nodes {
		n.wait(90*time.Second, "all are alive", func() bool {
			alive := 0
			for _, m := range n.Members() {
				if m.Status == Alive {
					alive++
				}
			}
			return alive == many
		})
	}
	t.Logf("all know all after %s", time.Since(begun))
	if log.has("a member failed") { // as happens where a hundred agents share a busy machine
		t.Logf("a member failed meanwhile: %s", tail(log.String(), 2000))
	}
	group = sync.WaitGroup{}
	for _, n := range nodes {
		group.Go(n.end)
	}
	group.Wait()
}

// After a partition ends, the search for failed members reunites the pool.
func TestPartitionHeals(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		network := networkOf(t)
		nodes := cluster(t, 5, 3)
		left, right := nodes[:3], nodes[3:]
		for _, a := range left {
			for _, b := range right {
				network.Cut(a.host(), b.host())
				network.Cut(b.host(), a.host())
			}
		}
		for _, a := range left {
			a.waitAll(maxWait, Failed, right...)
		}
		for _, b := range right {
			b.waitAll(maxWait, Failed, left...)
		}
		for _, a := range left {
			for _, b := range right {
				network.Mend(a.host(), b.host())
				network.Mend(b.host(), a.host())
			}
		}
		for _, n := range nodes {
			n.waitAll(maxWait, Alive, nodes...)
		}
	})
}

// A member stays alive if only its packets to one other member are lost, because indirect probes
// reach it.
func TestOneWayCutIsNotDeath(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		network := networkOf(t)
		nodes := cluster(t, 5, 3, paced(2))
		network.Cut(nodes[4].host(), nodes[0].host())
		nodes[0].never(8*time.Second, "it fails", func() bool { return nodes[0].status("n4") != Alive })
	})
}

// BenchmarkSilentHost measures the time until a server marks an unresponsive host as
// failed, with default timing. Run it with a count, such as -benchtime=11x.
func BenchmarkSilentHost(b *testing.B) {
	for _, size := range []int{10, 100} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			network := memnet.New(1, lanLatency)
			m := &memoryTest{b, network}
			nodes := cluster(m, size, 3, paced(1))
			var took []time.Duration
			for b.Loop() {
				victim, begun := nodes[3+len(took)], time.Now()
				network.Isolate(victim.host())
				nodes[0].waitAll(maxWait, Failed, victim)
				took = append(took, time.Since(begun))
				victim.end()
				replacement := open(m, len(nodes), paced(1))
				replacement.join(nodes[0])
				nodes = append(nodes, replacement)
			}
			slices.Sort(took)
			b.ReportMetric(took[len(took)/2].Seconds(), "median-s")
			b.ReportMetric(took[len(took)-1].Seconds(), "max-s")
		})
	}
}

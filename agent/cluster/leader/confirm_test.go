package leader

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/backoff"
)

// In each case, gossip reports that c10 has failed, and a number of client agents, starting with
// c10, do not respond to pings.
func TestFailuresAreConfirmed(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		clients, silent int
		crashed         bool
		stopped         int           // how many of the silent agents, counted from the end, have announced their stop
		outage          time.Duration // how long the agents are silent; zero means forever
		dead            int           // how many agents stay silent after the outage
		failsAfter      time.Duration
	}{
		"hearsay":                   {clients: 12, failsAfter: never},
		"one silent host":           {clients: 12, silent: 1},
		"half are silent":           {clients: 12, silent: 6},
		"both of two are silent":    {clients: 2, silent: 2},
		"most are silent":           {clients: 12, silent: 7, failsAfter: isolationGrace},
		"most of many are silent":   {clients: 200, silent: 130, failsAfter: isolationGrace},
		"the network recovers":      {clients: 12, silent: 12, outage: blackoutLimit - time.Second, failsAfter: never},
		"just under 90% are silent": {clients: 19, silent: 17, failsAfter: isolationGrace},
		"90% are silent":            {clients: 20, silent: 18, failsAfter: blackoutLimit},
		"all three are silent":      {clients: 3, silent: 3, failsAfter: blackoutLimit},
		"a few return":              {clients: 12, silent: 12, outage: time.Minute, dead: 8, failsAfter: time.Minute + isolationGrace},
		"all but one return":        {clients: 12, silent: 12, outage: time.Minute, dead: 1, failsAfter: time.Minute + isolationGrace},
		"all have stopped":          {clients: 12, silent: 12, stopped: 12},
		"the others have stopped":   {clients: 12, silent: 12, stopped: 11},
		"a crash meanwhile":         {clients: 12, silent: 12, crashed: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, began := newWorld(t), time.Now()
				var silent []string
				for i := range c.clients {
					m := member(fmt.Sprint("c", 10+i), gossip.RoleClient, gossip.Alive)
					m.Stopping = i < c.silent && i >= c.silent-c.stopped
					if w.members = append(w.members, m); i < c.silent {
						silent = append(silent, m.Name)
					}
				}
				d := w.deps()
				w.crashed = func(name string) bool { return c.crashed && name == "c10" }
				w.reach = func(_ context.Context, names []string) map[string]bool {
					reached := map[string]bool{}
					for _, name := range names {
						reached[name] = !slices.Contains(silent, name) || c.outage > 0 && time.Since(began) > c.outage && !slices.Contains(silent[:c.dead], name)
					}
					return reached
				}
				go func() { _ = Run(t.Context(), d) }()
				synctest.Wait()
				members := slices.Clone(w.Members())
				members[1].Status = gossip.Failed
				w.change(members...)
				for w.liveness("c10").Status == health.Passing && time.Since(began) < blackoutLimit+2*isolationGrace {
					time.Sleep(100 * time.Millisecond)
				}
				took := time.Since(began)
				if w.liveness("c10").Status == health.Passing {
					took = never
				}
				if took < c.failsAfter || took > c.failsAfter+2*confirmInterval {
					t.Errorf("c10 is critical after %v, want %v", took, c.failsAfter)
				}
			})
		})
	}
}

// Gossip reports that c10 has failed. Reach takes farTime if it includes a far member.
func TestFarAgentsDelayOnlyDecisionsThatNeedThem(t *testing.T) {
	const farTime = 2 * time.Second
	for name, c := range map[string]struct {
		far, silent []int // among ten client agents, of which the first has failed
		failsAfter  time.Duration
	}{
		"a few others are far":     {far: []int{7, 8, 9}, silent: []int{0}},
		"most others are far":      {far: []int{2, 3, 4, 5, 6, 7, 8, 9}, silent: []int{0}, failsAfter: farTime},
		"all are far":              {far: []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}, silent: []int{0}, failsAfter: farTime},
		"the far ones are cut off": {far: []int{4, 5, 6, 7, 8, 9}, silent: []int{0, 4, 5, 6, 7, 8, 9}, failsAfter: isolationGrace + farTime},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				for i := range 10 {
					w.members = append(w.members, member(fmt.Sprint("c", 10+i), gossip.RoleClient, gossip.Alive))
				}
				among := func(list []int, name string) bool { return slices.Contains(list, int(name[2]-'0')) }
				d := w.deps()
				w.isFar = func(m *gossip.Member) bool { return among(c.far, m.Name) }
				w.reach = func(ctx context.Context, names []string) map[string]bool {
					if slices.ContainsFunc(names, func(name string) bool { return among(c.far, name) }) {
						backoff.Sleep(ctx, farTime)
					}
					reached := map[string]bool{}
					for _, name := range names {
						reached[name] = !among(c.silent, name)
					}
					return reached
				}
				go func() { _ = Run(t.Context(), d) }()
				synctest.Wait()
				members, began := slices.Clone(w.Members()), time.Now()
				members[1].Status = gossip.Failed
				w.change(members...)
				for w.liveness("c10").Status == health.Passing && time.Since(began) < time.Hour {
					time.Sleep(100 * time.Millisecond) // in virtual time
				}
				if took := time.Since(began); took < c.failsAfter || took > c.failsAfter+c.failsAfter/10+200*time.Millisecond {
					t.Errorf("the node failed after %v, want %v", took, c.failsAfter)
				}
			})
		})
	}
}

package e2e

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/internal/testenv"
)

const (
	// firstWriteRuns is how many times each kind of start is measured.
	firstWriteRuns = 5
	// firstWriteGoal is the expected time until the first write on an idle machine. The test only
	// logs this goal, because other tests may keep the machine busy.
	firstWriteGoal = 500 * time.Millisecond
	// firstWriteLimit is the median time until the first write above which the test fails, even on
	// a busy machine.
	firstWriteLimit = 10 * time.Second
)

// The only server of a cluster accepts writes right after its process starts, both at the first
// start and after a restart. It does not wait for an election timeout.
func TestFirstWrite(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	binary(t) // build the binary before the measurement
	for _, multiplier := range []int{1, consensus.MaxMultiplier} {
		t.Run(fmt.Sprintf("multiplier %d", multiplier), func(t *testing.T) {
			t.Parallel()
			election := time.Duration(multiplier) * consensus.BaseTimeout
			var fresh, again []time.Duration
			for range firstWriteRuns {
				s := proctest.NewConfig(t, "")
				flag := fmt.Sprintf("-hcl=performance { raft_multiplier = %d }", multiplier)
				fresh = append(fresh, firstWrite(t, s, flag))
				again = append(again, firstWrite(t, s, flag))
			}
			for name, took := range map[string][]time.Duration{"on a fresh folder": fresh, "once more": again} {
				slices.Sort(took)
				middle := took[len(took)/2]
				t.Logf("%s: the first write was acknowledged after %v (the goal is %v)", name, took, firstWriteGoal)
				limit := firstWriteLimit
				if multiplier == consensus.MaxMultiplier {
					limit = min(limit, election) // else it is below what a process may take to start
				}
				if middle >= limit {
					t.Errorf("%s: it took %v in the middle, want less than %v", name, middle, limit)
				}
			}
		})
	}
}

// firstWrite starts an agent, measures the time until it acknowledges a write, stops it, and
// returns that time.
func firstWrite(t *testing.T, s *proctest.Config, flag string) time.Duration {
	t.Helper()
	begin := time.Now()
	p := launch(t, s, flag)
	ticker := time.NewTicker(5 * time.Millisecond)
	defer ticker.Stop()
	for {
		_, err := p.Client.KV().Put(&api.KVPair{Key: "first"}, nil)
		if err == nil {
			break
		}
		if time.Since(begin) > readyLimit {
			t.Fatalf("no write within %v: %v", readyLimit, err)
		}
		select {
		case <-ticker.C:
		case <-p.Done:
			t.Fatalf("the agent ended: %s", p.Stderr)
		}
	}
	took := time.Since(begin)
	if _, _, err := p.Client.Session().Create(nil, nil); err != nil {
		t.Errorf("no session can be created after the first write: %v", err)
	}
	p.Stop(t, syscall.SIGTERM)
	return took
}

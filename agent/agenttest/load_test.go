package agenttest

import (
	"errors"
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

// TestLoadOnCluster runs a load while the leader is partitioned and then reconnected. The recorded
// history must pass the check, and must fail it once the test has falsified a value.
func TestLoadOnCluster(t *testing.T) {
	testenv.Long(t)
	Virtual(t, testLoadOnCluster)
}

func testLoadOnCluster(t *testing.T) {
	c := StartCluster(t, 3, 1, HCL(`performance { rpc_hold_timeout = "2s" }`), HCL(HolderSettings))
	var targets []Target
	for _, a := range c.Agents() {
		targets = append(targets, a.Target())
	}
	load := StartLoad("h", 1, 3, targets)
	defer load.Stop()
	load.Calm()
	load.StartHolders(1, 2)
	progress := func(agents ...*Agent) {
		t.Helper()
		begin := load.History.Len()
		for _, a := range agents {
			from := load.Answered(a.Name)
			c.Eventually(a.Name+" carries out operations", func() error {
				if load.Answered(a.Name) < from+20 {
					return errors.New("it does not")
				}
				return nil
			})
		}
		t.Logf("%d operations", load.History.Len()-begin)
	}
	progress(c.Agents()...)
	old := c.Leader()
	var others []string
	var running []*Agent
	for _, a := range c.Agents() {
		if a != old {
			others, running = append(others, a.Name), append(running, a)
		}
	}
	c.Net.Part([]string{old.Name}, others)
	c.Eventually("another server leads", func() error {
		for _, s := range c.Servers {
			if s != old && s.Leads() {
				return nil
			}
		}
		return errors.New("none does")
	})
	progress(running...)
	load.ReadAll(old.Name, Default)
	c.Net.Heal()
	progress(c.Agents()...)
	load.Stop()
	if err := load.Finish(); err != nil {
		t.Fatal(err)
	}
	t.Log(load.History.Summary())
	t.Log(load.History.LockSummary())

	// Add a single outdated read to the history. The check must find it.
	h := load.History
	last := map[string]string{}
	for _, o := range h.ops {
		if o.Client < 0 && o.Mode == Consistent {
			last[o.Key] = o.Got
		}
	}
	for _, o := range h.ops {
		if o.Kind == Get && o.Outcome == Done && o.Got != "" && o.Got != last[o.Key] {
			late := *o
			late.Mode, late.Client, late.Call, late.Return = Default, len(targets)*3, h.Now(), h.Now()
			h.Add(late)
			break
		}
	}
	if err := h.Check(); err == nil || !strings.HasPrefix(err.Error(), "default reads are not linearizable") {
		t.Errorf("after an answer from the past: %v", err)
	}

	// The check must also find a single write under an outdated fencing token, as servers that
	// ignore those tokens would accept it.
	for _, o := range h.locks {
		if o.Kind == Acquire && o.Outcome == Done && o.OK {
			h.AddLock(LockOp{Kind: Write, Lock: o.Lock, Fence: o.Fence, Value: "stale", OK: true, Call: h.Now(), Return: h.Now()})
			break
		}
	}
	if err := h.Check(); err == nil || !strings.Contains(err.Error(), "the lock is not linearizable") {
		t.Errorf("after a stale write: %v", err)
	}
}

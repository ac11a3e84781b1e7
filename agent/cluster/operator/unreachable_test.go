package operator

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/cluster/leader"
)

// blockedLeader is a cluster in which no server can connect to the leader "a". All other links work.
type blockedLeader struct {
	linkMonitor
	report      *leader.Report
	links       map[string]map[string]bool
	surveyed    atomic.Bool
	transferErr error
	transfers   []string
	logged      strings.Builder
}

func newBlockedLeader(ids ...string) *blockedLeader {
	c := &blockedLeader{report: &leader.Report{Leader: "a"}, links: map[string]map[string]bool{}}
	for _, id := range ids {
		c.report.Servers = append(c.report.Servers, leader.ServerHealth{ID: id, Voter: true, Responded: true, Stats: leader.ServerStats{CutOff: id != "a"}})
		c.links[id] = map[string]bool{}
		for _, to := range ids {
			c.links[id][to] = to != "a"
		}
	}
	c.linkMonitor = linkMonitor{
		report: func() *leader.Report { return c.report },
		links: func(_ context.Context, id string) (map[string]bool, error) {
			c.surveyed.Store(true)
			return c.links[id], nil
		},
		handOver: func(_ context.Context, id string) error {
			c.transfers = append(c.transfers, id)
			return c.transferErr
		},
		log: slog.New(slog.NewTextHandler(&c.logged, nil)),
	}
	return c
}

func (c *blockedLeader) server(id string) *leader.ServerHealth { return &c.report.Servers[id[0]-'a'] }

func (c *blockedLeader) pollTimes(t *testing.T, n int) {
	for range n {
		c.poll(t.Context())
	}
}

func TestSuccessorOfAnUnreachableLeader(t *testing.T) {
	for name, c := range map[string]struct {
		servers string
		change  func(*blockedLeader)
		want    string
	}{
		"blocked":                         {"abc", func(*blockedLeader) {}, "b"},
		"the longest log":                 {"abc", func(c *blockedLeader) { c.server("c").Stats.LastIndex = 1 }, "c"},
		"a full disk":                     {"abc", func(c *blockedLeader) { c.server("b").Stats.Full = true }, "c"},
		"not the leader":                  {"abc", func(c *blockedLeader) { c.report = nil }, ""},
		"the leader is busy":              {"abc", func(c *blockedLeader) { delete(c.links["b"], "a") }, ""},
		"one follower reaches the leader": {"abc", func(c *blockedLeader) { c.links["b"]["a"] = true }, ""},
		"one follower is silent":          {"abc", func(c *blockedLeader) { delete(c.links, "b") }, ""},
		"a one-way link":                  {"abc", func(c *blockedLeader) { c.links["b"]["c"] = false }, ""},
		"a follower without Raft state":   {"abc", func(c *blockedLeader) { c.server("b").Stats.Uninitialized = "nonce" }, ""},
		"half of the voters":              {"abcd", func(c *blockedLeader) { c.links["b"]["a"] = true }, ""},
		"a non-voter does not count":      {"abc", func(c *blockedLeader) { c.server("b").Voter = false }, ""},
		"a non-voter does not lead":       {"abcd", func(c *blockedLeader) { c.server("b").Voter = false }, "c"},
		"no Raft state, no leadership":    {"abcde", func(c *blockedLeader) { c.server("b").Stats.Uninitialized = "nonce" }, "c"},
		"no status, no leadership":        {"abcde", func(c *blockedLeader) { c.server("b").Responded = false }, "c"},
		"a poorly connected follower":     {"abcde", func(c *blockedLeader) { c.links["d"]["b"], c.links["b"]["e"] = false, false }, "c"},
	} {
		cluster := newBlockedLeader(strings.Split(c.servers, "")...)
		c.change(cluster)
		cluster.pollTimes(t, linkRounds)
		if got := strings.Join(cluster.transfers, ""); got != c.want || strings.Contains(cluster.logged.String(), "transferred") != (got != "") {
			t.Errorf("%s: transferred to %q, want %q; logged %q", name, got, c.want, cluster.logged.String())
		}
	}
}

func TestLinksAreTestedOnlyIfAQuorumIsCutOff(t *testing.T) {
	c := newBlockedLeader("a", "b", "c")
	c.server("b").Stats.CutOff = false
	if c.pollTimes(t, linkRounds); c.surveyed.Load() {
		t.Error("the leader has called the other servers")
	}
}

func TestTransferNeedsConsecutiveRoundsAndPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBlockedLeader("a", "b", "c")
		c.transferErr = errors.New("timed out")
		expect := func(when string, polls int, want ...string) {
			t.Helper()
			if c.pollTimes(t, polls); !slices.Equal(c.transfers, want) {
				t.Fatalf("%s: transferred to %q, want %q", when, c.transfers, want)
			}
		}
		expect("at first", linkRounds-1)
		c.links["b"]["a"] = true
		expect("when a link has returned", 1)
		c.links["b"]["a"] = false
		expect("when the link has failed again", linkRounds-1)
		expect("in the last round", 1, "b")
		time.Sleep(linkPause - time.Second) // in virtual time
		expect("during the pause", linkRounds, "b")
		time.Sleep(time.Second)
		expect("right after the pause", linkRounds-1, "b")
		expect("later", 1, "b", "b")
		if log := c.logged.String(); strings.Count(log, "transfer failed") != 2 || strings.Contains(log, "transferred") {
			t.Errorf("logged %q", log)
		}
	})
}

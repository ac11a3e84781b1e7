package sharednode

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
)

func TestSilentOutputs(t *testing.T) {
	for output, want := range map[string]bool{
		"":                                   true,
		"dial tcp 192.0.2.1:80: i/o timeout": true,
		"dial tcp 192.0.2.1:80: connect: no route to host":   true,
		"dial tcp 192.0.2.1:80: connect: connection refused": false,
		`Get "http://192.0.2.1": context deadline exceeded`:  true,
		"HTTP GET http://192.0.2.1: 503 Output: timeout":     false,

		"connectex: A socket operation was attempted to an unreachable host.": true,
	} {
		if got := isSilent(&shared.Check{HasResult: true}, &health.Check{Status: health.Critical, Output: output}); got != want {
			t.Errorf("%q: got %v, want %v", output, got, want)
		}
	}
}

// viewWithExpired returns a state in which the TTLs of some of the four instances of the node "apps" have expired.
func viewWithExpired(expired int) *state.View {
	nodes, checks := shared.NewTable().Txn(nil, 1), health.NewTable().Txn(nil, 1)
	nodes.Load(nil, &shared.Node{Name: "apps", Instances: 4})
	for i := range expired {
		id := fmt.Sprint(i)
		nodes.Load(nil, &shared.Check{Node: "apps", ID: id, Definition: shared.Definition{Definition: health.Definition{TTL: time.Second}}})
		checks.Load(nil, &health.Check{Node: "apps", ID: id, ServiceID: id, Status: health.Critical})
	}
	return &state.View{Shared: nodes.Commit(), Health: checks.Commit()}
}

// follower is a server that does not lead.
type follower struct {
	view      atomic.Pointer[state.View]
	hasLeader atomic.Bool
}

func (f *follower) View() *state.View      { return f.view.Load() }
func (f *follower) Leading() bool          { return false }
func (f *follower) Leader() (string, bool) { return "other", f.hasLeader.Load() }

func TestNewLeaderContinuesThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := new(follower)
		view, hasLeader := &server.view, &server.hasLeader
		view.Store(viewWithExpired(0))
		timers := &Timers{Machine: server, Raft: server, Logger: slog.New(slog.DiscardHandler)}
		go timers.Observe(t.Context())
		for _, step := range []struct {
			name      string
			expired   int
			hasLeader bool
			lasts     time.Duration
			epoch     uint64
			paused    bool
		}{
			{"within the limit", 3, true, maxRemovalPause - time.Minute, 0, true},
			{"without a leader", 3, false, maxRemovalPause, 0, true},
			{"beyond the limit", 4, true, 2 * time.Minute, 0, false},
			{"after a restore", 4, true, 0, 1, true},
			{"after a recovery", 2, true, time.Minute, 0, false},
			{"in the next outage", 3, true, maxRemovalPause - time.Minute, 0, true},
		} {
			view.Store(viewWithExpired(step.expired))
			hasLeader.Store(step.hasLeader)
			time.Sleep(step.lasts)
			pause := (&nodeTimers{Timers: timers, name: "apps", epoch: step.epoch}).newRemovalPause()
			if pause.update(view.Load(), nil); pause.active() != step.paused {
				t.Errorf("%s: paused is %v", step.name, pause.active())
			}
		}
	})
}

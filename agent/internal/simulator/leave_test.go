package simulator

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// restartWithLeaves makes each server leave as soon as the previous one responds again. The cluster must work while each is away.
func (h *history) restartWithLeaves(order []*server, whileAway func(*server)) {
	for _, s := range order {
		if !h.leave(s) {
			return
		}
		h.checkService()
		whileAway(s)
		s.start()
		h.awaitRequest(s, "GET /v1/kv/probe", "")
	}
	h.await("all servers are healthy voters", 2*convergeTime, h.healthy)
}

// leave ends a server gracefully, and reports whether the history continues.
func (h *history) leave(s *server) bool {
	p := s.running()
	if p == nil || h.ctx.Err() != nil {
		return false
	}
	h.trace.add("%s leaves", s.name)
	if err := p.agent.Leave(h.ctx); err != nil {
		return false
	}
	<-p.ended
	return true
}

func TestRollingRestartWithLeaves(t *testing.T) {
	for name, whileAway := range map[string]func(*server){"with data": func(*server) {}, "wiped": (*server).wipe} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(h *history, first *server, followers []*server) {
				h.awaitRequest(first, "PUT /v1/operator/autopilot/configuration",
					`{"ServerStabilizationTime": "30s", "LastContactThreshold": "200ms", "MaxTrailingLogs": 250}`)
				h.restartWithLeaves(append(followers, first), whileAway)
			})
		})
	}
}

func TestShrinkingIsNotDelayed(t *testing.T) {
	scenario(t, func(h *history, first *server, followers []*server) {
		for _, s := range append(followers, first) {
			h.checkService()
			if began := time.Now(); h.leave(s) && time.Since(began) >= 6*time.Second {
				h.fail("%s took %v to leave", s.name, time.Since(began))
			}
		}
	})
}

// Three servers are replaced, but the new ones cannot apply the log yet.
func TestLeaveKeepsTheLastCopies(t *testing.T) {
	t.Parallel()
	runHistory(t, 0, func(h *history) {
		all := h.formOnSevenHosts(map[string]bool{})
		defer func() { h.servers = all }()
		old, successors := all[:3], all[3:6]
		h.awaitRequest(old[0], "PUT /v1/kv/key", "kept")
		for _, s := range successors {
			s.start()
			s.diskHangs.start(time.Minute)
		}
		sleep(h.ctx, 5*time.Second)
		if !h.leave(old[0]) {
			h.fail("the first of three voters has not left")
		}
		sleep(h.ctx, 2*time.Second)
		old[1].givenUp.Store(true)
		if _, err := h.request(h.ctx, old[1], "PUT /v1/agent/leave", "", nil); err == nil || !strings.Contains(err.Error(), "stops without leaving") {
			h.fail("the second leave returned %v", err)
			return
		}
		<-old[1].process.Load().ended
		old[1].start()
		h.servers = all[1:6]
		h.await("all servers are healthy voters", 4*convergeTime, h.healthy)
		if !h.leave(old[1]) || !h.leave(old[2]) {
			h.fail("the servers cannot leave after their successors have caught up")
		}
		if got := h.awaitRequest(successors[0], "GET /v1/kv/key?raw", "").body; got != "kept" {
			h.fail("the key is %q", got)
		}
	})
}

func TestSimultaneousLeavesKeepTheLastCopies(t *testing.T) {
	t.Parallel()
	runHistory(t, 0, func(h *history) {
		all := h.formOnSevenHosts(map[string]bool{})
		defer func() { h.servers = all }()
		old, successor := all[:3], all[3]
		successor.start()
		successor.diskHangs.start(time.Minute)
		sleep(h.ctx, 5*time.Second)
		giveUp(old...)
		var left atomic.Int32
		var leaves sync.WaitGroup
		for _, s := range old {
			leaves.Go(func() {
				if _, err := h.request(h.ctx, s, "PUT /v1/agent/leave", "", nil); err == nil || !strings.Contains(err.Error(), "stops without leaving") {
					left.Add(1)
				}
				<-s.process.Load().ended
			})
		}
		if leaves.Wait(); left.Load() > 1 {
			h.fail("%d of 3 voters have left before their successor had the data", left.Load())
		}
	})
}

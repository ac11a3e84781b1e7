package simulator

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// restartWithLeaves does a rolling restart in which each server leaves the cluster gracefully, as
// soon as the previous server responds again. The cluster must work while each server is away.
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

// Three servers leave to be replaced, but the new servers cannot apply the log yet. At least one
// old server must remain a voter, because it has the only copy of the data.
func TestLeaveKeepsTheLastCopies(t *testing.T) {
	t.Parallel()
	runHistory(t, 0, func(h *history) {
		all := h.formOnSevenHosts(3, map[string]bool{})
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
		if !h.leave(old[1]) {
			h.fail("the second of three voters has not left")
		}
		last := old[2]
		h.awaitRequest(last, "PUT /v1/kv/other", "") // the cluster must still have a quorum after the leaves
		giveUp(last)
		if _, err := h.request(h.ctx, last, "PUT /v1/agent/leave", "", nil); err == nil || !strings.Contains(err.Error(), "stops without leaving") {
			h.fail("the last leave returned %v", err)
			return
		}
		<-last.process.Load().ended
		last.start()
		h.servers = all[2:6]
		h.await("all servers are healthy voters", 4*convergeTime, h.healthy)
		if !h.leave(last) {
			h.fail("the last server cannot leave after its successors have caught up")
		}
		if got := h.awaitRequest(successors[0], "GET /v1/kv/key?raw", "").body; got != "kept" {
			h.fail("the key is %q", got)
		}
	})
}

// The last two voters leave one right after the other. The second must keep running until the
// removal of the first is committed.
func TestOverlappingLeavesKeepAQuorum(t *testing.T) {
	t.Parallel()
	runHistory(t, 0, func(h *history) {
		all := h.formOnSevenHosts(3, map[string]bool{})
		defer func() { h.servers = all }()
		first, last, successor := all[1], all[2], all[3]
		h.awaitRequest(first, "PUT /v1/kv/key", "kept")
		successor.start()
		successor.diskHangs.start(time.Minute)
		sleep(h.ctx, 5*time.Second)
		h.leave(all[0])
		sleep(h.ctx, 2*time.Second)
		giveUp(first, last)
		var leaves sync.WaitGroup
		for _, s := range []*server{first, last} {
			leaves.Go(func() {
				_, _ = h.request(h.ctx, s, "PUT /v1/agent/leave", "", nil)
				<-s.process.Load().ended
			})
			sleep(h.ctx, 20*time.Millisecond)
		}
		leaves.Wait()
		last.start()
		h.servers = []*server{last, successor}
		h.await("the last server and its successor are healthy voters", 4*convergeTime, h.healthy)
		if got := h.awaitRequest(successor, "GET /v1/kv/key?raw", "").body; got != "kept" {
			h.fail("the key is %q", got)
		}
	})
}

func TestSimultaneousLeavesKeepTheLastCopies(t *testing.T) {
	t.Parallel()
	runHistory(t, 0, func(h *history) {
		all := h.formOnSevenHosts(3, map[string]bool{})
		defer func() { h.servers = all }()
		old, successor := all[:3], all[3]
		h.awaitRequest(old[0], "PUT /v1/kv/key", "kept")
		successor.start()
		successor.diskHangs.start(time.Minute)
		sleep(h.ctx, 5*time.Second)
		giveUp(old...)
		stayed := make([]bool, len(old))
		var leaves sync.WaitGroup
		for i, s := range old {
			leaves.Go(func() {
				_, err := h.request(h.ctx, s, "PUT /v1/agent/leave", "", nil)
				stayed[i] = err != nil && strings.Contains(err.Error(), "stops without leaving")
				<-s.process.Load().ended
			})
		}
		if leaves.Wait(); !slices.Contains(stayed, true) {
			h.fail("all voters have left before their successor had the data")
			return
		}
		// Suppose that the hosts of the servers that left are deleted. A server that stayed a voter
		// still has the data, but may need a recovery to regain a quorum.
		crashAll(successor)
		survivor := old[slices.Index(stayed, true)]
		h.servers = []*server{survivor}
		survivor.prepareAsSurvivor()
		survivor.start()
		h.await("the survivor leads", convergeTime, h.healthy)
		if got := h.awaitRequest(survivor, "GET /v1/kv/key?raw", "").body; got != "kept" {
			h.fail("the key is %q", got)
		}
	})
}

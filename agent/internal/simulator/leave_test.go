package simulator

import (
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

package simulator

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/muster-sd/muster/kv/session"
)

// lose crashes a server, and keeps it down for the rest of the fault phase. After that, no other
// server is wiped or removed from Raft.
func (n *nemesis) lose(s *server, _ *rand.Rand) {
	n.changeMembers(func() {
		n.mu.Lock()
		p, busy := s.running(), s.busy
		s.busy = true
		n.mu.Unlock()
		if p != nil && !busy {
			s.lost.Store(true)
			p.crash()
			<-p.ended
		}
	})
}

// present returns the servers that are not lost.
func (h *history) present() []*server {
	return slices.DeleteFunc(slices.Clone(h.servers), func(s *server) bool { return s.lost.Load() })
}

// changeServers ends a history with an operator's long-term actions, such as replacing a lost
// server or a rolling restart. The cluster must work after each step.
func (h *history) changeServers(r *rand.Rand) {
	for _, s := range h.servers {
		switch course := r.IntN(3); {
		case !s.lost.Load() || h.ctx.Err() != nil:
		case course == 0:
			sleep(h.ctx, 2*time.Minute)
			h.trace.add("%s returns after minutes", s.name)
			h.relieve(pick(r, h.present()...), s)
		case course == 1:
			h.trace.add("%s is replaced", s.name)
			s.wipe()
			s.id, s.node = "11111111"+s.id[8:], s.name+"-new"
			h.bringBack(s)
		default:
			h.trace.add("%s never returns", s.name)
			h.restartSurvivors()
		}
	}
	if len(h.present()) < len(h.servers) || r.IntN(10) > 0 {
		return
	}
	if r.IntN(2) == 0 {
		h.restartWithLeaves(h.servers, func(*server) {})
		return
	}
	for _, s := range h.servers {
		if p := s.running(); p != nil {
			h.trace.add("%s has its turn in a rolling restart", s.name)
			p.stop()
			<-p.ended
			h.checkService()
			h.bringBack(s)
		}
	}
}

// relieve starts the lost server and immediately kills another server, which is the argument next,
// as a hasty rolling restart would. In a cluster of three, a quorum remains only if the lost server
// is still a voter.
func (h *history) relieve(next, lost *server) {
	if h.ctx.Err() != nil {
		return
	}
	lost.lost.Store(false)
	lost.start()
	next.kill()
	h.checkService()
	h.bringBack(next)
}

// restartSurvivors crashes and restarts all servers that are not lost. It deletes their saved
// gossip member lists, as a simultaneous power cut could.
func (h *history) restartSurvivors() {
	h.trace.add("the surviving servers restart")
	for _, s := range h.present() {
		s.kill()
		if err := os.RemoveAll(filepath.Join(s.dir, "serf", "local.snapshot")); err != nil {
			h.fail("%v", err)
		}
	}
	for _, s := range h.present() {
		s.start()
	}
	h.checkService()
}

// kill crashes the server's process, and waits until it has ended.
func (s *server) kill() {
	if p := s.running(); p != nil {
		p.crash()
		<-p.ended
	}
}

func (h *history) bringBack(s *server) {
	if h.ctx.Err() != nil {
		return
	}
	s.lost.Store(false)
	s.start()
	h.await(s.name+" is a healthy voter", 2*convergeTime, h.healthy)
	h.checkService()
}

// checkService verifies that writes, sessions, tokens and expiry work while a quorum exists.
func (h *history) checkService() {
	var created struct{ ID string }
	h.await("the quorum accepts writes, sessions and tokens", convergeTime, func() error {
		s := h.leaderOrAny()
		_, err := h.request(h.ctx, s, "PUT /v1/kv/probe", "", nil)
		_, sessionErr := h.request(h.ctx, s, "PUT /v1/session/create", `{"NodeChecks": [], "TTL": "1s"}`, &created)
		if err = errors.Join(err, sessionErr); err == nil && h.with[withACLs] {
			_, err = h.request(h.ctx, s, "PUT /v1/acl/token", "{}", nil)
		}
		return err
	})
	h.await("the session expires", convergeTime, func() error {
		if found, _ := h.reference.current().Sessions.Session(&session.Query{ID: created.ID}, nil); found != nil {
			return errors.New("it still exists")
		}
		return nil
	})
}

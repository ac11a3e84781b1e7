package recursor

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"
)

// server is one of the servers that are asked, and what is known about it.
type server struct {
	address  string // host and port
	endpoint endpoint
	logger   *slog.Logger

	mu sync.Mutex
	// failing is set if it did not answer the last time.
	failing bool
	// loops is set if it sends questions back to this agent. Then looped is closed.
	loops  bool
	looped chan struct{}
	// heard is when it answered last.
	heard time.Time
	// retry is when a failing server is asked beside the others again, and probed when it
	// was last tried for a loop.
	retry, probed time.Time
}

// turn is a server that a question is for.
type turn struct {
	server *server
	// failing is set if the next server is asked at the same time.
	failing bool
	// began is when it was asked, and over is set once it has answered or cannot be asked.
	began time.Time
	over  bool
}

var errLoop = errors.New("forwarding loop: the recursors send queries back to this agent; check their configuration")

// order returns the servers in the order in which a question goes to them: first those
// that failed, if it is time to try them again, then those that answer, then the rest.
func (c *Client) order() ([]turn, error) {
	now := time.Now()
	var again, good, failing []turn
	for _, i := range c.permutation() {
		s := c.servers[i]
		switch s.state(now) {
		case answers:
			good = append(good, turn{server: s})
		case fails:
			failing = append(failing, turn{server: s, failing: true})
		case failsButDue:
			again = append(again, turn{server: s, failing: true})
		case loops:
			c.probe(s)
		}
	}
	turns := append(append(again, good...), failing...)
	if len(turns) == 0 {
		return nil, errLoop
	}
	return turns, nil
}

func (c *Client) permutation() []int {
	if c.config.Random {
		return rand.Perm(len(c.servers))
	}
	all := make([]int, len(c.servers))
	for i := range all {
		all[i] = i
	}
	return all
}

// anyAnswers reports whether a server is expected to answer.
func (c *Client) anyAnswers() bool {
	for _, s := range c.servers {
		if s.expected() {
			return true
		}
	}
	return false
}

// expected reports whether the server is expected to answer.
func (s *server) expected() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.failing && !s.loops
}

type state uint8

const (
	answers state = iota
	fails
	failsButDue
	loops
)

// state returns what can be expected of the server. Only one caller in retryInterval is
// told that a failing server is due.
func (s *server) state(now time.Time) state {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.loops:
		return loops
	case !s.failing:
		return answers
	case now.Before(s.retry):
		return fails
	default:
		s.retry = now.Add(retryInterval)
		return failsButDue
	}
}

// failed notes that the server did not answer what it was asked at began. If it has
// answered others since, only that question was hard.
func (s *server) failed(began time.Time, reason error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.heard.After(began) {
		return
	}
	if !s.failing {
		s.logger.Warn("Recursor is not responding", "recursor", s.address, "error", reason)
	}
	s.failing, s.retry = true, time.Now().Add(retryInterval)
}

// answered notes that the server answers.
func (s *server) answered() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failing {
		s.logger.Info("Recursor is responding again", "recursor", s.address)
	}
	s.failing, s.heard = false, time.Now()
}

// setLoops notes whether the server sends questions back.
func (s *server) setLoops(is bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case is && !s.loops:
		s.logger.Error("Forwarding loop: skipping a recursor that sends queries back to this agent; check its configuration", "recursor", s.address)
	case !is && s.loops:
		s.logger.Info("Recursor no longer sends queries back to this agent", "recursor", s.address)
	}
	if is && !s.loops {
		close(s.looped)
	}
	if !is && s.loops {
		s.looped = make(chan struct{})
	}
	s.loops = is
}

// loop returns a channel that is closed when the server is found to send questions back.
func (s *server) loop() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.looped
}

// dueForProbe reports whether it is time to try the server for a loop, and notes that it
// is done.
func (s *server) dueForProbe(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.probed.IsZero() && now.Sub(s.probed) < probeInterval {
		return false
	}
	s.probed = now
	return true
}

// unusable is the error of a server that answered without saying whether the name exists.
func unusable(s *server, what string) error { return fmt.Errorf("%v answered %s", s.address, what) }

package gossip

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/incident"
)

// starvation detects that this process gets too little CPU time, or was paused. A probe that times
// out during such a period is then probably this agent's fault, not the other member's.
type starvation struct {
	interval time.Duration // the probe interval

	mu  sync.Mutex
	due time.Time // when the running timer should fire, or zero

	busyUntil, starvedUntil time.Time
}

// run measures how late a periodic timer fires, until ctx is canceled.
func (s *starvation) run(ctx context.Context, logger *slog.Logger) {
	var logs limiter
	for start := time.Now(); ctx.Err() == nil; {
		now := time.Now()
		// Fire in phase with the tickers of Pool.Run, so that an idle process needs no extra
		// wake-up.
		wait := s.interval - now.Sub(start)%s.interval
		if delay := s.tick(now, now.Add(wait)); delay >= s.interval {
			if ok, _ := logs.allowSome("", now, 1, time.Minute); ok {
				logger.Warn("this agent was paused or starved of CPU time; extending its gossip timeouts", "delay", delay.Round(time.Millisecond), incident.Starved.Attr())
			}
		}
		backoff.Sleep(ctx, wait)
	}
}

// tick records when the timer fired and when it is due next. It returns the timer's delay.
func (s *starvation) tick(now, next time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	delay := s.delay(now)
	if delay >= busyDelay {
		s.busyUntil = now.Add(s.extension())
	}
	if delay >= starvedDelay {
		s.starvedUntil = now.Add(s.extension())
	}
	s.due = next
	return delay
}

func (s *starvation) delay(now time.Time) time.Duration {
	if s.due.IsZero() {
		return 0
	}
	return now.Sub(s.due)
}

// busy reports whether the process recently had to wait for a CPU.
func (s *starvation) busy() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Before(s.busyUntil)
}

// active reports whether the process is starved of CPU time. It also checks whether the timer is
// overdue, so it returns true right after a pause of the process, before run has resumed.
func (s *starvation) active() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	return now.Before(s.starvedUntil) || s.delay(now) >= starvedDelay
}

func (s *starvation) extension() time.Duration { return starvedProbes * s.interval }

// extendingConn is a connection that extends its deadline once if the deadline expires while this
// process is starved. memberlist waits for its TCP ping before it suspects a member or probes the
// next one, so the extension delays both.
type extendingConn struct {
	net.Conn
	starvation *starvation
	extended   bool
}

// Read implements net.Conn.
func (c *extendingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n == 0 && c.extend(err) {
		return c.Conn.Read(b)
	}
	return n, err
}

// Write implements net.Conn.
func (c *extendingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if c.extend(err) {
		more, err := c.Conn.Write(b[n:])
		return n + more, err
	}
	return n, err
}

func (c *extendingConn) extend(err error) bool {
	if c.extended || !errors.Is(err, os.ErrDeadlineExceeded) || !c.starvation.active() {
		return false
	}
	c.extended = true
	return c.SetDeadline(time.Now().Add(c.starvation.extension())) == nil
}

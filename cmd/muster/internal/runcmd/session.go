package runcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/consul/api"
)

const (
	// lockTTL is how long the session of a lock lives at least after it was renewed, and
	// lockRenewal is between two renewals.
	lockTTL     = 15 * time.Second
	lockRenewal = 3 * time.Second
	// killGrace is how long a command may go on after it was asked to end, and lockEnd how
	// long before its session may be over it is asked.
	killGrace = 5 * time.Second
	lockEnd   = killGrace + time.Second
	// lockClose bounds the time to end the session. If that fails, it ends by itself.
	lockClose = 5 * time.Second
	// maxSessionName is how many bytes of a command become the name of its session.
	maxSessionName = 200
	// exitChildFailed is the exit code for a command that failed while the lock was held.
	exitChildFailed = 2
)

// lockSession is a session that is renewed for as long as a lock is held or waited for, or a
// command runs on other machines.
type lockSession struct {
	client *api.Client
	id     string
	user   context.Context // ends when the user has had enough
	// ctx ends when what the lock protects must end, so that it has before anybody else can
	// hold the lock.
	ctx context.Context
	end context.CancelCauseFunc
}

func openLockSession(ctx context.Context, client *api.Client, name string) (*lockSession, error) {
	began := time.Now()
	id, _, err := client.Session().Create(&api.SessionEntry{Name: name, TTL: lockTTL.String(), Behavior: api.SessionBehaviorDelete}, (&api.WriteOptions{}).WithContext(ctx))
	if err != nil {
		return nil, err
	}
	s := &lockSession{client: client, id: id, user: ctx}
	// Renewals continue after an interrupt, until the child has exited and the session is closed.
	renewing, stopRenewing := context.WithCancel(context.Background())
	work, stopWork := context.WithCancelCause(ctx)
	s.ctx, s.end = work, func(cause error) {
		stopWork(cause)
		stopRenewing()
	}
	go s.renew(renewing, began)
	return s, nil
}

// renew renews the session until its context ends, or ends that if it cannot. The time
// counts from when a renewal was asked for, which is before the servers begin to count.
func (s *lockSession) renew(ctx context.Context, renewed time.Time) {
	tick := time.NewTicker(lockRenewal)
	defer tick.Stop()
	for {
		over := renewed.Add(lockTTL - lockEnd)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		began := time.Now()
		limited, cancel := context.WithDeadline(ctx, over)
		entry, _, err := s.client.Session().Renew(s.id, (&api.WriteOptions{}).WithContext(limited))
		cancel()
		switch {
		case err == nil && entry == nil:
			s.end(errors.New("its session is over"))
		case err == nil:
			renewed = began
		case !time.Now().Before(over):
			s.end(fmt.Errorf("its session could not be renewed for %v: %w", lockTTL-lockEnd, err))
		}
	}
}

// lost is the error of a lock that is lost with its session, or nil if the user has ended all.
func (s *lockSession) lost() error {
	if s.user.Err() != nil {
		return nil
	}
	return fmt.Errorf("the lock is lost: %w", context.Cause(s.ctx))
}

// close gives the lock back, if there is one, and ends the session, and with it what that still
// holds. Nobody waits for long for an agent that is away.
func (s *lockSession) close(held *heldLock) {
	if held != nil && (s.ctx.Err() == nil || s.user.Err() != nil) {
		released := make(chan struct{})
		go func() {
			held.release()
			close(released)
		}()
		select {
		case <-released:
		case <-time.After(lockClose):
		}
	}
	s.end(nil)
	ctx, cancel := context.WithTimeout(context.Background(), lockClose)
	defer cancel()
	_, _ = s.client.Session().Destroy(s.id, (&api.WriteOptions{}).WithContext(ctx))
}

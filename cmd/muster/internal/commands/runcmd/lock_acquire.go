package runcmd

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/internal/backoff"
)

// heldLock is an acquired lock or semaphore slot.
type heldLock struct {
	key  string
	lost <-chan struct{}
}

// acquire waits for the lock or for a slot in the semaphore. The timeout ends only the wait for
// other holders, and never the first attempt. The caller must close the session even after an
// error, because the session may hold the lock.
func (r *lockRunner) acquire(session *lockSession, prefix string) (*heldLock, error) {
	waiting := session.ctx
	if r.timeout > 0 {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(waiting, r.timeout)
		defer cancel()
	}
	acquire := r.acquireLock
	if r.holders > 1 {
		acquire = r.acquireSlot
	}
	held, err := acquire(waiting, session, prefix)
	switch lost := session.lost(); {
	case lost != nil:
		return nil, lost
	case session.user.Err() != nil:
		return nil, fmt.Errorf("interrupted while waiting for the lock %s; the command did not run", prefix)
	case errors.Is(err, errWaitEnded):
		return nil, fmt.Errorf("cannot acquire the lock %s: timed out after %v", prefix, r.timeout)
	case isLockConflict(err):
		return nil, fmt.Errorf("cannot acquire the lock %s: it is in use with a different -n or for another purpose: %w", prefix, err)
	case err != nil:
		return nil, fmt.Errorf("cannot acquire the lock %s: %w", prefix, err)
	}
	return held, nil
}

// errWaitEnded reports that the wait for a lock was canceled or has timed out. It is used instead
// of the context's error, which could be confused with the timeout of a single request.
var errWaitEnded = errors.New("the wait has ended")

// isLockConflict reports whether err means that the lock's keys are in use for another purpose, for
// another kind of lock, or for a semaphore with a different limit. The client library has no error
// value or type for a different limit, so that case is recognized by its message.
func isLockConflict(err error) bool {
	return errors.Is(err, api.ErrLockConflict) || errors.Is(err, api.ErrSemaphoreConflict) ||
		(err != nil && strings.HasPrefix(err.Error(), "semaphore limit conflict"))
}

// acquireLock acquires a lock with a single holder.
//
// It does not call [api.Lock.Lock], whose requests cannot be canceled. An abandoned call could
// acquire the key just before the session is destroyed, and that would start the lock delay.
func (r *lockRunner) acquireLock(waiting context.Context, session *lockSession, prefix string) (*heldLock, error) {
	entry := &api.KVPair{Key: prefix + "/" + api.DefaultSemaphoreKey, Session: session.id, Flags: api.LockFlagValue}
	if err := acquireKey(waiting, session, entry); err != nil {
		return nil, err
	}
	lost := make(chan struct{})
	go func() {
		defer close(lost)
		awaitLoss(session, entry.Key, r.retries)
	}()
	return &heldLock{key: entry.Key, lost: lost}, nil
}

// awaitLoss returns when the session has ended or no longer holds key. It also returns if it cannot
// read the key, because the loss of the lock could then go unnoticed. retries is the number of
// consecutive temporary errors that it tolerates before it gives up.
func awaitLoss(session *lockSession, key string, retries int) {
	options := (&api.QueryOptions{RequireConsistent: true}).WithContext(session.ctx)
	for failures := 0; session.ctx.Err() == nil; {
		current, meta, err := session.client.KV().Get(key, options)
		switch {
		case err == nil && current != nil && current.Session == session.id:
			failures, options.WaitIndex = 0, meta.LastIndex
		case api.IsRetryableError(err) && failures < retries:
			// Clear the index, so that the next read does not block. If that read succeeds, it then
			// resets the count of failures at once.
			failures, options.WaitIndex = failures+1, 0
			backoff.Sleep(session.ctx, lockRenewal)
		default:
			return
		}
	}
}

// acquireKey waits until the key of entry is free, and acquires it. It makes one attempt even if
// the context waiting is already canceled.
func acquireKey(waiting context.Context, session *lockSession, entry *api.KVPair) error {
	keys := session.client.KV()
	current, meta, err := keys.Get(entry.Key, (&api.QueryOptions{}).WithContext(session.ctx))
	for err == nil {
		next := &api.QueryOptions{WaitIndex: meta.LastIndex}
		switch {
		case current != nil && current.Flags != entry.Flags:
			return api.ErrLockConflict
		case current == nil || current.Session == "":
			acquired, err := writeKey(session, entry)
			if acquired || err != nil {
				return err
			}
			// The key was free, but the agent refused the write, possibly because of a lock delay.
			// The end of a lock delay does not wake a blocking query, so wait only briefly.
			next.WaitTime = lockDelayRetry
		}
		current, meta, err = keys.Get(entry.Key, next.WithContext(waiting))
		if waiting.Err() != nil {
			return errWaitEnded
		}
	}
	return err
}

// writeKey tries once to acquire the key of entry. Unless the agent refuses, it sets
// session.release, because even a request that fails may have acquired the key.
func writeKey(session *lockSession, entry *api.KVPair) (acquired bool, err error) {
	// After an interrupt, the write still gets closeTimeout to finish. If it were abandoned at
	// once, it could reach the agent after the release, and the key would stay locked.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	stop := context.AfterFunc(session.ctx, func() { time.AfterFunc(closeTimeout, cancel) })
	defer stop()
	acquired, _, err = session.client.KV().Acquire(entry, (&api.WriteOptions{}).WithContext(ctx))
	if acquired || err != nil {
		session.release = func() { releaseKey(session.client, entry) }
	}
	return acquired, err
}

// releaseKey releases the key of entry, and deletes it unless another contender has acquired it
// meanwhile. A key that stayed behind would keep a semaphore from using the prefix. Errors are
// ignored, because destroying the session also deletes a key that the session still holds.
func releaseKey(client *api.Client, entry *api.KVPair) {
	_, _, _ = client.KV().Release(entry, nil)
	if lock, err := client.LockKey(entry.Key); err == nil {
		_ = lock.Destroy()
	}
}

// acquireSlot acquires a slot in a semaphore.
//
// Unlike acquireLock, it can safely abandon a write in progress. Each contender of a semaphore has
// a key of its own. Destroying the session deletes that key, which frees the slot, and the lock
// delay applies only to that key.
func (r *lockRunner) acquireSlot(waiting context.Context, session *lockSession, prefix string) (*heldLock, error) {
	options := api.SemaphoreOptions{Prefix: prefix, Limit: r.holders, Session: session.id, MonitorRetries: r.retries, MonitorRetryTime: lockRenewal}
	if r.timeout > 0 {
		held, err := takeFreeSlot(session, options)
		if held != nil || err != nil {
			return held, err
		}
	}
	return awaitSlot(waiting, session, options)
}

// takeFreeSlot acquires a slot without waiting for other holders. It returns nil if the semaphore
// is full.
//
// The library gives the same result for a full semaphore and for a write that lost a race with
// another contender. takeFreeSlot therefore repeats the attempt, unless the list of holders exists
// and has not changed. A holder changes the list up to three times: it adds itself, removes itself,
// and deletes the list if that is empty. After three times as many failed attempts as there are
// slots, there were enough other contenders to fill the semaphore, and takeFreeSlot gives up.
func takeFreeSlot(session *lockSession, options api.SemaphoreOptions) (*heldLock, error) {
	// Make the client library try exactly once. It does so if its wait time has already passed by
	// the end of the first attempt.
	options.SemaphoreTryOnce, options.SemaphoreWaitTime = true, time.Nanosecond
	var previous uint64
	for attempt := 0; attempt/3 < options.Limit; attempt++ {
		index, err := semaphoreIndex(session, options.Prefix)
		if err != nil || (index != 0 && index == previous) {
			return nil, err
		}
		previous = index
		held, err := awaitSlot(session.ctx, session, options)
		if !errors.Is(err, errWaitEnded) {
			return held, err
		}
	}
	return nil, nil
}

// semaphoreIndex returns the last-modified index of the key that lists the semaphore's holders, or
// 0 if that key does not exist.
func semaphoreIndex(session *lockSession, prefix string) (uint64, error) {
	pair, _, err := session.client.KV().Get(path.Join(prefix, api.DefaultSemaphoreKey), (&api.QueryOptions{}).WithContext(session.ctx))
	if pair == nil {
		return 0, err
	}
	return pair.ModifyIndex, nil
}

// awaitSlot calls the client library to acquire a slot in a semaphore. It returns errWaitEnded if
// ctx is canceled first, or if the library gives up.
func awaitSlot(ctx context.Context, session *lockSession, options api.SemaphoreOptions) (*heldLock, error) {
	semaphore, err := session.client.SemaphoreOpts(&options)
	if err != nil {
		return nil, err
	}
	lost, err := await(ctx, semaphore.Acquire)
	if err != nil {
		return nil, err
	}
	session.release = func() { _ = errors.Join(semaphore.Release(), semaphore.Destroy()) }
	return &heldLock{key: options.Prefix + "/" + session.id, lost: lost}, nil
}

// await calls the library's function for acquiring a slot, and returns the channel that reports the
// loss of the slot. It returns errWaitEnded if the library gives up or ctx ends. The library
// reacts slowly to cancellation, so the call may still be running then.
func await(ctx context.Context, acquire func(stop <-chan struct{}) (<-chan struct{}, error)) (<-chan struct{}, error) {
	var lost <-chan struct{}
	ended := make(chan error, 1)
	go func() {
		var err error
		lost, err = acquire(ctx.Done())
		ended <- err
	}()
	select {
	case err := <-ended:
		if err == nil && lost == nil {
			return nil, errWaitEnded
		}
		return lost, err
	case <-ctx.Done():
		return nil, errWaitEnded
	}
}

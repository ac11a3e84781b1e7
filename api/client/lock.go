package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"
)

var (
	// ErrLocked means that another session holds a key, or that its lock delay has not passed.
	ErrLocked = errors.New("the key is locked by another session, or is in its lock delay")
	// ErrLockLost means that a lock is no longer held with its fencing token.
	ErrLockLost = errors.New("the lock is no longer held with this fencing token")
)

// Lock is one acquisition of a key.
type Lock struct {
	Key, Session string
	// Fence is the fencing token. Every later holder gets a larger one, so other systems can reject a former holder.
	Fence uint64
}

func keyPath(key string) string { return "/v1/kv/" + url.PathEscape(key) }

func (l Lock) guard() url.Values {
	return url.Values{"lock": {l.Key}, "fence": {strconv.FormatUint(l.Fence, 10)}}
}

// lockFlags marks a key as a lock. [api.Lock] refuses keys with other flags, and every write replaces them.
func lockFlags() string { return strconv.FormatUint(api.LockFlagValue, 10) }

// Acquire locks a key for a session and stores a value in it. It does not wait, but returns [ErrLocked]. The caller
// creates and renews the session.
//
// The lock is compatible with [api.Lock] and "muster lock", whose key is PREFIX/.lock. A semaphore's key causes
// [api.ErrLockConflict]. Those clients drop leading slashes, and earlier releases of this one keep them, so such a key
// is locked under both names. A name that the token may not write is left out.
func (c *Client) Acquire(ctx context.Context, key, session string, value []byte) (Lock, error) {
	if session == "" {
		return Lock{}, fmt.Errorf("cannot lock %q: the session ID is empty", key)
	}
	trimmed := strings.TrimLeft(key, "/")
	if trimmed == "" {
		return c.acquire(ctx, key, session, value)
	}
	before, err := c.readKey(ctx, trimmed)
	if before != nil && before.Flags == api.SemaphoreFlagValue {
		return Lock{}, fmt.Errorf("cannot lock %q, which belongs to a semaphore: %w", trimmed, api.ErrLockConflict)
	}
	var shared Lock
	if err == nil {
		shared, err = c.acquire(ctx, trimmed, session, value)
	}
	switch {
	case trimmed != key && isDenied(err):
		return c.acquire(ctx, key, session, value)
	case trimmed == key, err != nil:
		return shared, err
	}
	// The second fencing token is the larger one, so it exceeds those of the former holders of either name.
	literal, err := c.acquire(ctx, key, session, value)
	switch {
	case isDenied(err):
		return shared, nil
	case errors.Is(err, ErrLocked) && (before == nil || before.Session != session):
		if err := c.Release(ctx, shared); err != nil {
			return Lock{}, fmt.Errorf("cannot lock %q, and releasing %q failed: %w", key, trimmed, err)
		}
	}
	return literal, err
}

func isDenied(err error) bool {
	status, ok := errors.AsType[api.StatusError](err)
	return ok && status.Code == http.StatusForbidden
}

// readKey returns a key, or nil if it does not exist.
func (c *Client) readKey(ctx context.Context, key string) (*api.KVPair, error) {
	current := *c
	current.stale = false
	var pairs api.KVPairs
	if _, err := current.do(ctx, get(keyPath(key)), &pairs); err != nil && !isMissing(err) {
		return nil, err
	}
	if len(pairs) == 0 {
		return nil, nil
	}
	return pairs[0], nil
}

func (c *Client) acquire(ctx context.Context, key, session string, value []byte) (Lock, error) {
	header, err := c.write(ctx, request{http.MethodPut, keyPath(key), url.Values{"acquire": {session}, "flags": {lockFlags()}}, value}, ErrLocked)
	if err != nil {
		return Lock{}, err
	}
	fence, err := strconv.ParseUint(header.Get("X-Muster-Fence"), 10, 64)
	if err != nil {
		return Lock{}, fmt.Errorf("the session has locked %q, but the response has no valid X-Muster-Fence header: %w", key, err)
	}
	return Lock{Key: key, Session: session, Fence: fence}, nil
}

// Release unlocks a key and empties its value. It returns [ErrLockLost] if l is not the current acquisition. A
// snapshot restore changes the fencing tokens: call [Client.Acquire] again for the new one, or destroy the session.
func (c *Client) Release(ctx context.Context, l Lock) error {
	if err := c.releaseTrimmed(ctx, l); err != nil {
		return err
	}
	return c.release(ctx, l, l.Key)
}

// releaseTrimmed unlocks the second name of a lock whose key has a leading slash.
func (c *Client) releaseTrimmed(ctx context.Context, l Lock) error {
	trimmed := strings.TrimLeft(l.Key, "/")
	if trimmed == l.Key || trimmed == "" {
		return nil
	}
	if err := c.release(ctx, l, trimmed); !errors.Is(err, ErrLockLost) && !isDenied(err) {
		return err
	}
	return nil
}

// release unlocks a key if l is still held.
func (c *Client) release(ctx context.Context, l Lock, key string) error {
	query := l.guard()
	query.Set("release", l.Session)
	query.Set("flags", lockFlags())
	_, err := c.write(ctx, request{http.MethodPut, keyPath(key), query, nil}, ErrLockLost)
	return err
}

// PutFenced writes a key if the lock is still held, and returns [ErrLockLost] otherwise. The lock's own key
// remains a lock.
func (c *Client) PutFenced(ctx context.Context, l Lock, key string, value []byte) error {
	query := l.guard()
	if key == l.Key || key == strings.TrimLeft(l.Key, "/") {
		query.Set("flags", lockFlags())
	}
	_, err := c.write(ctx, request{http.MethodPut, keyPath(key), query, value}, ErrLockLost)
	return err
}

// DeleteFenced deletes a key if the lock is still held, and returns [ErrLockLost] otherwise.
func (c *Client) DeleteFenced(ctx context.Context, l Lock, key string) error {
	if key == l.Key {
		if err := c.releaseTrimmed(ctx, l); err != nil {
			return err
		}
	}
	_, err := c.write(ctx, request{http.MethodDelete, keyPath(key), l.guard(), nil}, ErrLockLost)
	return err
}

package client

import (
	"cmp"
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
	// Fence is the fencing token. Every later holder of the lock gets a larger token, so other
	// systems can use it to reject requests from a former holder.
	Fence uint64
}

func keyPath(key string) string { return "/v1/kv/" + url.PathEscape(key) }

func (l Lock) guard() url.Values {
	return url.Values{"lock": {l.Key}, "fence": {strconv.FormatUint(l.Fence, 10)}}
}

// lockFlags returns the flags value that marks a key as a lock. [api.Lock] rejects keys with other
// flags. Every write replaces a key's flags, so each write to a lock must send this value.
func lockFlags() string { return strconv.FormatUint(api.LockFlagValue, 10) }

// Acquire locks a key for a session, and stores a value in the key. If the key is not free, it
// returns [ErrLocked] instead of waiting. The caller must create and renew the session.
//
// The lock is compatible with [api.Lock], and with "muster lock", whose key is PREFIX/.lock. If the
// key belongs to a semaphore, Acquire returns [api.ErrLockConflict].
//
// Like those other clients, Acquire removes leading slashes from the key. [Lock.Key] is the name
// without them.
func (c *Client) Acquire(ctx context.Context, key, session string, value []byte) (Lock, error) {
	if session == "" {
		return Lock{}, fmt.Errorf("cannot lock %q: the session ID is empty", key)
	}
	key = lockKey(key)
	before, err := c.readKey(ctx, key)
	if err != nil {
		return Lock{}, err
	}
	if before != nil && before.Flags == api.SemaphoreFlagValue {
		return Lock{}, fmt.Errorf("cannot lock %q, which belongs to a semaphore: %w", key, api.ErrLockConflict)
	}
	return c.acquire(ctx, key, session, value)
}

// lockKey returns the key that [Client.Acquire] locks for a name.
func lockKey(name string) string { return cmp.Or(strings.TrimLeft(name, "/"), name) }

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

// Release unlocks a key and empties its value. It returns [ErrLockLost] if l is not the current
// acquisition.
//
// Restoring a snapshot changes the fencing tokens. After a restore, call [Client.Acquire] again to
// get the new token, or destroy the session.
func (c *Client) Release(ctx context.Context, l Lock) error {
	query := l.guard()
	query.Set("release", l.Session)
	query.Set("flags", lockFlags())
	_, err := c.write(ctx, request{http.MethodPut, keyPath(l.Key), query, nil}, ErrLockLost)
	return err
}

// PutFenced writes a key if the lock l is still held, and returns [ErrLockLost] otherwise. If key
// is the lock's own key, it keeps the flags that mark it as a lock.
func (c *Client) PutFenced(ctx context.Context, l Lock, key string, value []byte) error {
	query := l.guard()
	if lockKey(key) == l.Key {
		key = l.Key
		query.Set("flags", lockFlags())
	}
	_, err := c.write(ctx, request{http.MethodPut, keyPath(key), query, value}, ErrLockLost)
	return err
}

// DeleteFenced deletes a key if the lock is still held, and returns [ErrLockLost] otherwise.
func (c *Client) DeleteFenced(ctx context.Context, l Lock, key string) error {
	if lockKey(key) == l.Key {
		key = l.Key
	}
	_, err := c.write(ctx, request{http.MethodDelete, keyPath(key), l.guard(), nil}, ErrLockLost)
	return err
}

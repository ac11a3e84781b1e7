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
	// Key has no leading slash.
	Key, Session string
	// Fence is the fencing token. Every later holder gets a larger one, so other systems can reject a former holder.
	Fence uint64

	// name is the argument of Acquire, if that has a leading slash. nameFence is set if a key with that
	// literal name is locked too.
	name      string
	nameFence uint64
}

func keyPath(key string) string { return "/v1/kv/" + url.PathEscape(key) }

func (l Lock) guard() url.Values {
	return url.Values{"lock": {l.Key}, "fence": {strconv.FormatUint(l.Fence, 10)}}
}

// resolve returns the lock's key for the name by which it was acquired, and other keys unchanged.
func (l Lock) resolve(key string) string {
	if key != "" && key == l.name && l.nameFence == 0 {
		return l.Key
	}
	return key
}

// lockFlags marks a key as a lock. [api.Lock] refuses keys with other flags, and every write replaces them.
func lockFlags() string { return strconv.FormatUint(api.LockFlagValue, 10) }

// Acquire locks a key for a session and stores a value in it. It does not wait, but returns [ErrLocked]. The caller
// creates and renews the session.
//
// The lock is compatible with [api.Lock] and "muster lock", whose key is PREFIX/.lock. A semaphore's key causes
// [api.ErrLockConflict]. Leading slashes are dropped. Earlier releases kept them, so a key with the literal name is
// locked too if it exists.
func (c *Client) Acquire(ctx context.Context, key, session string, value []byte) (Lock, error) {
	if session == "" {
		return Lock{}, fmt.Errorf("cannot lock %q: the session ID is empty", key)
	}
	trimmed := strings.TrimLeft(key, "/")
	switch pair, err := c.readKey(ctx, trimmed); {
	case err != nil:
		return Lock{}, err
	case pair != nil && pair.Flags == api.SemaphoreFlagValue:
		return Lock{}, fmt.Errorf("cannot lock %q, which belongs to a semaphore: %w", trimmed, api.ErrLockConflict)
	case trimmed == key:
		return c.acquire(ctx, key, session, value)
	}
	pair, err := c.readKey(ctx, key)
	var literal Lock
	if pair != nil {
		literal, err = c.acquire(ctx, key, session, value)
	}
	if err != nil {
		return Lock{}, err
	}
	l, err := c.acquire(ctx, trimmed, session, value)
	if err == nil {
		l.name, l.nameFence = key, literal.Fence
	} else if pair != nil && isRefusal(err) { // after other errors, the session may hold both keys
		if err := c.Release(ctx, literal); err != nil {
			return Lock{}, fmt.Errorf("cannot lock %q, and releasing %q failed: %w", trimmed, key, err)
		}
	}
	return l, err
}

// isRefusal reports whether an acquisition has certainly failed.
func isRefusal(err error) bool {
	var status api.StatusError
	return errors.Is(err, ErrLocked) || errors.As(err, &status) && status.Code == http.StatusForbidden
}

// readKey returns the key with exactly this name, or nil.
func (c *Client) readKey(ctx context.Context, key string) (*api.KVPair, error) {
	current := *c
	current.stale = false
	var pairs api.KVPairs
	if _, err := current.do(ctx, get(keyPath(key)), &pairs); err != nil && !isMissing(err) {
		return nil, err
	}
	if len(pairs) == 0 || pairs[0] == nil || pairs[0].Key != key { // a read falls back to the name without a slash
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
	if l.nameFence != 0 {
		if err := c.Release(ctx, Lock{Key: l.name, Session: l.Session, Fence: l.nameFence}); err != nil && !errors.Is(err, ErrLockLost) {
			return err
		}
	}
	query := l.guard()
	query.Set("release", l.Session)
	query.Set("flags", lockFlags())
	_, err := c.write(ctx, request{http.MethodPut, keyPath(l.Key), query, nil}, ErrLockLost)
	return err
}

// PutFenced writes a key if the lock is still held, and returns [ErrLockLost] otherwise. The lock's own key
// remains a lock.
func (c *Client) PutFenced(ctx context.Context, l Lock, key string, value []byte) error {
	query := l.guard()
	if key = l.resolve(key); key == l.Key {
		query.Set("flags", lockFlags())
	}
	_, err := c.write(ctx, request{http.MethodPut, keyPath(key), query, value}, ErrLockLost)
	return err
}

// DeleteFenced deletes a key if the lock is still held, and returns [ErrLockLost] otherwise.
func (c *Client) DeleteFenced(ctx context.Context, l Lock, key string) error {
	_, err := c.write(ctx, request{http.MethodDelete, keyPath(l.resolve(key)), l.guard(), nil}, ErrLockLost)
	return err
}

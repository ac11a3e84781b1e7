package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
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

// Acquire locks a key for a session and stores a value in it. It does not wait, but returns [ErrLocked]. The caller
// creates and renews the session.
func (c *Client) Acquire(ctx context.Context, key, session string, value []byte) (Lock, error) {
	if session == "" {
		return Lock{}, fmt.Errorf("cannot lock %q: the session ID is empty", key)
	}
	header, err := c.write(ctx, request{http.MethodPut, keyPath(key), url.Values{"acquire": {session}}, value}, ErrLocked)
	if err != nil {
		return Lock{}, err
	}
	fence, err := strconv.ParseUint(header.Get("X-Muster-Fence"), 10, 64)
	if err != nil {
		return Lock{}, fmt.Errorf("the session has locked %q, but the response has no valid X-Muster-Fence header: %w", key, err)
	}
	return Lock{key, session, fence}, nil
}

// Release unlocks a key and empties its value. It returns [ErrLockLost] if l is not the current acquisition. A
// snapshot restore changes the fencing tokens: call [Client.Acquire] again for the new one, or destroy the session.
func (c *Client) Release(ctx context.Context, l Lock) error {
	query := l.guard()
	query.Set("release", l.Session)
	_, err := c.write(ctx, request{http.MethodPut, keyPath(l.Key), query, nil}, ErrLockLost)
	return err
}

// PutFenced writes a key if the lock is still held, and returns [ErrLockLost] otherwise.
func (c *Client) PutFenced(ctx context.Context, l Lock, key string, value []byte) error {
	_, err := c.write(ctx, request{http.MethodPut, keyPath(key), l.guard(), value}, ErrLockLost)
	return err
}

// DeleteFenced deletes a key if the lock is still held, and returns [ErrLockLost] otherwise.
func (c *Client) DeleteFenced(ctx context.Context, l Lock, key string) error {
	_, err := c.write(ctx, request{http.MethodDelete, keyPath(key), l.guard(), nil}, ErrLockLost)
	return err
}

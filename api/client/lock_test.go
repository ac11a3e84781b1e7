package client_test

import (
	"strings"
	"testing"
	"time"

	consul "github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/api/client"
)

func newSession(c *client.Client) string {
	id, _, err := c.Consul().Session().CreateNoChecks(nil, nil)
	return must(id, err)
}

// tryLock tries to acquire a key with the lock of Consul's client, which "muster lock" also uses.
// It returns nil if another session holds the key.
func tryLock(t *testing.T, c *client.Client, key string) *consul.Lock {
	t.Helper()
	lock := must(c.Consul().LockOpts(&consul.LockOptions{Key: key, Session: newSession(c), LockTryOnce: true, LockWaitTime: time.Millisecond}))
	held, err := lock.Lock(nil)
	if err != nil {
		t.Fatalf("Consul's lock on %q: %v", key, err)
	}
	if held == nil {
		return nil
	}
	return lock
}

func startClient(t *testing.T) (*agenttest.Agent, *client.Client) {
	a := agenttest.Start(t)
	return a, must(client.New(&consul.Config{Address: a.HTTP}))
}

func TestLockBesideConsulsLock(t *testing.T) {
	a, c := startClient(t)
	ctx, earlier := t.Context(), newSession(c)
	a.Put(t, "/v1/kv/earlier?acquire="+earlier, "") // without flags, as a plain HTTP client writes it
	a.Put(t, "/v1/kv/earlier?release="+earlier, "")
	for name, key := range map[string]string{"a/.lock": "a/.lock", "/b/.lock": "b/.lock", "//c": "c", "earlier": "earlier"} {
		ours := must(c.Acquire(ctx, name, newSession(c), nil))
		if tryLock(t, c, key) != nil {
			t.Fatalf("%+v does not lock %q", ours, key)
		}
		expect(t, c.PutFenced(ctx, ours, name, []byte("new")), nil)
		if tryLock(t, c, key) != nil {
			t.Fatalf("a write to %q has unlocked %q", name, key)
		}
		expect(t, c.Release(ctx, ours), nil)
		theirs := tryLock(t, c, key)
		if theirs == nil {
			t.Fatalf("%q is still locked", key)
		}
		_, err := c.Acquire(ctx, name, ours.Session, nil)
		expect(t, err, client.ErrLocked)
		expect(t, theirs.Unlock(), nil)
		expect(t, c.DeleteFenced(ctx, must(c.Acquire(ctx, name, ours.Session, nil)), name), nil)
		if tryLock(t, c, key) == nil {
			t.Fatalf("%q is still locked after the deletion of %q", key, name)
		}
	}
}

func TestLockSparesSemaphores(t *testing.T) {
	_, c := startClient(t)
	semaphore := must(c.Consul().SemaphoreOpts(&consul.SemaphoreOptions{Prefix: "jobs", Limit: 2, Session: newSession(c)}))
	must(semaphore.Acquire(nil))
	_, err := c.Acquire(t.Context(), "jobs/.lock", newSession(c), nil)
	expect(t, err, consul.ErrLockConflict)
	expect(t, semaphore.Release(), nil)
}

func TestLockNeedsASession(t *testing.T) {
	if _, err := must(client.New(nil)).Acquire(t.Context(), "job", "", nil); err == nil || !strings.Contains(err.Error(), "session ID is empty") {
		t.Errorf("got %v", err)
	}
}

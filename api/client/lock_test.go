package client_test

import (
	"net/url"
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
	a.Put(t, "/v1/kv/earlier?acquire="+earlier, "") // without flags, as earlier releases write it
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

// Earlier releases of this package lock a key with its leading slash, and may run at the same time
// as this release. Their locks must exclude each other.
func TestLockWithSlashExcludesEarlierReleases(t *testing.T) {
	a, c := startClient(t)
	ctx, earlier, session := t.Context(), newSession(c), newSession(c)
	literal := func(verb, want string) {
		t.Helper()
		_, got, err := a.Do(ctx, "PUT", "/v1/kv/"+url.PathEscape("/job")+"?"+verb+"="+earlier, nil)
		if must(got, err); strings.TrimSpace(got) != want {
			t.Fatalf("%s by an earlier release: got %s, want %s", verb, got, want)
		}
	}
	first := must(c.Acquire(ctx, "/job", session, nil)) // neither key exists yet
	literal("acquire", "false")
	expect(t, c.Release(ctx, client.Lock{Key: first.Key, Session: first.Session, Fence: first.Fence}), nil)

	literal("acquire", "true")
	_, err := c.Acquire(ctx, "/job", session, nil)
	expect(t, err, client.ErrLocked)
	literal("release", "true")

	theirs := tryLock(t, c, "job")
	_, err = c.Acquire(ctx, "/job", session, nil)
	expect(t, err, client.ErrLocked)
	literal("acquire", "true") // the failed attempt holds nothing
	literal("release", "true")
	expect(t, theirs.Unlock(), nil)

	ours := must(c.Acquire(ctx, "/job", session, nil))
	literal("acquire", "false")
	if tryLock(t, c, "job") != nil {
		t.Error("Consul's lock was acquired too")
	}
	expect(t, c.Release(ctx, ours), nil)
	literal("acquire", "true")
}

func TestLockWithSlashNeedsPermissionForOneName(t *testing.T) {
	const root = "11111111-2222-4333-8444-000000000001"
	a := agenttest.Start(t, agenttest.Token(root),
		agenttest.HCL(`acl { enabled = true default_policy = "deny" tokens { initial_management = "`+root+`" } }`))
	admin := must(client.New(&consul.Config{Address: a.HTTP, Token: root}))
	for name, key := range map[string]string{"literal": "/job", "trimmed": "job"} {
		_, _, err := admin.Consul().ACL().PolicyCreate(&consul.ACLPolicy{Name: name, Rules: `key "` + key + `" { policy = "write" }`}, nil)
		expect(t, err, nil)
		token, _, err := admin.Consul().ACL().TokenCreate(&consul.ACLToken{Policies: []*consul.ACLLink{{Name: name}}}, nil)
		c := must(client.New(&consul.Config{Address: a.HTTP, Token: must(token, err).SecretID}))
		l, err := c.Acquire(t.Context(), "/job", newSession(admin), nil)
		if err != nil || l.Key != key {
			t.Errorf("with permission for %q: got %+v, %v", key, l, err)
			continue
		}
		expect(t, c.Release(t.Context(), l), nil)
	}
}

func TestLockNeedsASession(t *testing.T) {
	if _, err := must(client.New(nil)).Acquire(t.Context(), "job", "", nil); err == nil || !strings.Contains(err.Error(), "session ID is empty") {
		t.Errorf("got %v", err)
	}
}

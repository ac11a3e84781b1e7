package simulator

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/session"
)

const (
	// ttl is the TTL of the test's keys and etcd leases. Sessions end after twice their TTL, so
	// they get half of this value.
	ttl       = 4 * time.Second
	lockDelay = 2 * time.Second
	// renewInterval is the time between two renewals. It is short enough that a fault can delay
	// some of them without an expiry.
	renewInterval = 500 * time.Millisecond
	// lateness is how long after its TTL a lease may end in a healthy cluster.
	lateness = time.Second
)

// lease is anything that expires unless it is renewed, such as a session or an etcd lease.
type lease struct {
	kind   string
	exists func(*state.View) bool
	// renew returns nil if a server has acknowledged the renewal.
	renew func(ctx context.Context, server int) error
	// promise is how long the lease must last after the start of an acknowledged renewal.
	promise time.Duration
	// everywhere makes the holder renew the lease at all servers. The lease must then never expire
	// while it is being renewed, whatever the faults.
	everywhere bool
	// rewritten is set if a renewal is a write, which a restore can undo.
	rewritten bool
	abandon   func() // may be nil

	granted            int // the number of the committed state before the lease was granted
	renewed, abandoned time.Time
}

// leases holds all leases that were granted during a history.
type leases struct {
	mu  sync.Mutex
	all []*lease
}

func (c *clients) startHolders(etcd []etcdStore) {
	for _, grant := range []func(context.Context, *rand.Rand) (*lease, error){
		c.createSession, c.putKeyWithTTL, c.openZooKeeperSession,
		func(ctx context.Context, r *rand.Rand) (*lease, error) { return grantEtcdLease(ctx, etcd, r) },
	} {
		c.startHolder(grant)
	}
}

func (c *clients) startHolder(grant func(context.Context, *rand.Rand) (*lease, error)) {
	c.repeat(time.Second, func(r *rand.Rand) {
		ctx, cancel := context.WithTimeout(c.load, requestTime)
		defer cancel()
		position, began := c.reference.position(), time.Now()
		if l, err := grant(ctx, r); err == nil {
			l.granted, l.renewed = position, began
			c.hold(l, r)
		}
	})
}

// hold renews a lease for some time, and then abandons it.
func (c *clients) hold(l *lease, r *rand.Rand) {
	ctx, cancel := context.WithTimeout(c.load, upTo(r, faultTime))
	defer cancel()
	var renewals sync.WaitGroup
	for sleep(ctx, renewInterval) {
		for i := range c.servers {
			if !l.everywhere && i > 0 {
				break
			}
			renewals.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, requestTime)
				defer cancel()
				if began := time.Now(); l.renew(ctx, i) == nil {
					c.leases.mu.Lock()
					defer c.leases.mu.Unlock()
					l.renewed = later(l.renewed, began)
				}
			})
		}
	}
	l.abandoned = time.Now()
	if l.abandon != nil {
		l.abandon()
	}
	renewals.Wait()
	c.leases.mu.Lock()
	defer c.leases.mu.Unlock()
	c.leases.all = append(c.leases.all, l)
}

// createSession creates a session. Each successful renewal through the server that created the
// session also tries to acquire the key "lock". If the session holds the lock when it expires, the
// lock is released with a lock delay.
func (c *clients) createSession(ctx context.Context, r *rand.Rand) (*lease, error) {
	var created struct{ ID string }
	body := fmt.Sprintf(`{"NodeChecks": [], "Node": "holder", "TTL": "%v", "LockDelay": "%v"}`, ttl/2, lockDelay)
	s := pick(r, c.servers...)
	_, _ = c.request(ctx, s, "PUT /v1/catalog/register", `{"Node": "holder", "Address": "192.0.2.2"}`, nil)
	if _, err := c.request(ctx, s, "PUT /v1/session/create", body, &created); err != nil {
		return nil, err
	}
	return &lease{
		kind: "session", promise: ttl, everywhere: true,
		exists: func(v *state.View) bool {
			found, _ := v.Sessions.Session(&session.Query{ID: created.ID}, nil)
			return found != nil
		},
		renew: func(ctx context.Context, server int) error {
			_, err := c.request(ctx, c.servers[server], "PUT /v1/session/renew/"+created.ID, "", nil)
			if err == nil && c.servers[server] == s {
				_, _ = c.request(ctx, s, "PUT /v1/kv/lock?acquire="+created.ID, "", nil)
			}
			return err
		},
	}, nil
}

func (c *clients) putKeyWithTTL(ctx context.Context, r *rand.Rand) (*lease, error) {
	key, s := "ttl/"+unique(), pick(r, c.servers...)
	exists := func(v *state.View) bool { return entry(v, key) != nil }
	put := func(ctx context.Context, _ int) error {
		began := c.reference.position()
		_, err := c.request(ctx, s, fmt.Sprintf("PUT %s?ttl=%v", keyPath(key), ttl), "", nil)
		if err == nil && slices.ContainsFunc(c.reference.since(began), func(at step) bool { return !exists(at.View) }) {
			return errCreated
		}
		return err
	}
	if err := put(ctx, 0); !errors.Is(err, errCreated) {
		return nil, errors.Join(err, errCreated)
	}
	gone := false
	return &lease{kind: "key with a TTL", promise: ttl, rewritten: true, exists: exists, renew: func(ctx context.Context, server int) error {
		err := put(ctx, server)
		c.leases.mu.Lock()
		defer c.leases.mu.Unlock()
		if gone = gone || err != nil; gone {
			return errCreated
		}
		return nil
	}}, nil
}

// errCreated marks a write that may have created a key instead of renewing it.
var errCreated = errors.New("the key did not exist")

func grantEtcdLease(ctx context.Context, clients []etcdStore, r *rand.Rand) (*lease, error) {
	granted, err := pb.NewLeaseClient(pick(r, clients...).conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(ttl.Seconds())})
	if err != nil {
		return nil, err
	}
	return &lease{
		kind: "etcd lease", promise: ttl, everywhere: true,
		exists: func(v *state.View) bool { return v.Etcd.Lease(granted.ID) != nil },
		renew: func(ctx context.Context, server int) error {
			stream, err := pb.NewLeaseClient(clients[server].conn).LeaseKeepAlive(ctx)
			if err != nil {
				return err
			}
			_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: granted.ID})
			r, err := stream.Recv()
			if err == nil && r.TTL <= 0 {
				return errNotFound
			}
			return err
		},
	}, nil
}

// openZooKeeperSession opens a session, and creates an ephemeral znode in it. Every reply from a
// server guarantees that the session lasts for three quarters of its timeout.
func (c *clients) openZooKeeperSession(context.Context, *rand.Rand) (*lease, error) {
	from := c.clientHost()
	z, path := c.dialZooKeeper(from), "/"+unique()
	abandon := func() {
		from.Kill(0)
		z.close()
	}
	if _, err := z.conn.Create(path, nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll)); err != nil {
		abandon()
		return nil, err
	}
	id := z.conn.SessionID()
	return &lease{
		kind: "ZooKeeper client", promise: zooKeeperTimeout * 3 / 4, abandon: abandon,
		exists: func(v *state.View) bool { return v.Znodes.Node(path) != nil },
		renew: func(context.Context, int) error {
			if _, _, err := z.conn.Exists("/"); err != nil || z.conn.SessionID() != id {
				return errors.Join(err, zk.ErrSessionExpired)
			}
			return nil
		},
	}, nil
}

// checkLeases verifies that no lease ended early, and that all end in time now that the cluster
// is healthy and nobody renews them.
func (h *history) checkLeases() {
	h.await("all leases and lock delays have ended", ttl+lockDelay+lateness, func() error {
		v := h.reference.current()
		for _, l := range h.leases.all {
			if l.exists(v) {
				return fmt.Errorf("a %s that was abandoned %v ago still exists", l.kind, time.Since(l.abandoned))
			}
		}
		if e := entry(v, "lock"); e != nil && e.Session != "" {
			return errors.New("the lock is still held")
		}
		return nil
	})
	sleep(h.ctx, lockDelay)
	h.await("the lock can be acquired", lateness, h.acquireLock)
	for _, l := range h.leases.all {
		h.checkLease(l)
	}
	h.checkLock()
}

func (h *history) acquireLock() error {
	s, created := h.leaderOrAny(), struct{ ID string }{}
	if _, err := h.request(h.ctx, s, "PUT /v1/session/create", `{"NodeChecks": []}`, &created); err != nil {
		return err
	}
	r, err := h.request(h.ctx, s, "PUT /v1/kv/lock?acquire="+created.ID, "", nil)
	if err == nil && r.number("X-Muster-Fence") == 0 {
		return errors.New("it is held or delayed")
	}
	return err
}

// checkLease verifies that a lease did not end too early. It examines only the first time that the
// lease ended, and ignores an end that a snapshot restore caused.
func (h *history) checkLease(l *lease) {
	steps := h.reference.since(l.granted)
	for i, after := range steps[1:] {
		if !l.exists(steps[i].View) || l.exists(after.View) {
			continue
		}
		if after.restores != steps[i].restores {
			return
		}
		h.trace.add("a %s has ended %v after its last renewal", l.kind, after.at.Sub(l.renewed))
		restored := after.restores != steps[len(steps)-1].restores // it may have come back and been renewed
		lastRestore := slices.IndexFunc(steps, func(s step) bool { return s.restores == after.restores })
		undone := l.rewritten && lastRestore > 0 && !steps[lastRestore].at.Before(l.renewed)
		switch {
		case after.at.Before(l.renewed.Add(l.promise)) && !undone && !(restored && after.at.Before(l.renewed)):
			h.fail("a %s ended at index %d, %v after an acknowledged renewal", l.kind, after.Index, after.at.Sub(l.renewed))
		case l.everywhere && after.at.Before(l.abandoned):
			h.fail("a %s ended at index %d, although its holder kept renewing it at all servers", l.kind, after.Index)
		}
		return
	}
}

// checkLock verifies that fencing tokens only increase, and that each lock delay lasts its time.
func (h *history) checkLock() {
	var (
		fence    uint64
		holder   string
		released time.Time
	)
	steps := h.reference.since(0)
	for i, after := range steps[1:] {
		restored, e := after.restores != steps[i].restores, entry(after.View, "lock")
		if restored {
			holder, released = "", time.Time{}
		}
		switch held := e != nil && e.Session != ""; {
		case !held && holder != "":
			holder, released = "", after.at
		case !held || e.Session == holder:
		case e.FencingToken <= fence:
			h.fail("the fencing token %d follows %d", e.FencingToken, fence)
		case !released.IsZero() && after.at.Sub(released) < lockDelay:
			h.fail("the lock was acquired at index %d, %v into a delay of %v", after.Index, after.at.Sub(released), lockDelay)
		default:
			if !released.IsZero() {
				h.trace.add("the lock was acquired after a delay")
			}
			holder, fence = e.Session, e.FencingToken
		}
	}
}

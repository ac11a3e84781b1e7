package simulator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/state"
)

const (
	// requestTime is how long a client waits for a response.
	requestTime  = 2 * time.Second
	uniquePrefix = "unique"
)

var (
	errNoLeader = errors.New("no server leads")
	lastUnique  atomic.Uint64
)

// unique returns a value that no other write has.
func unique() string { return uniquePrefix + strconv.FormatUint(lastUnique.Add(1), 10) + "." }

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// store is a client of one protocol. A missing key has the value "".
type store interface {
	put(ctx context.Context, key, value string) error
	// get is a read for which the protocol promises linearizability.
	get(ctx context.Context, key string) (string, error)
	// lookUp returns the value of key in the state v.
	lookUp(v *state.View, key string) string
}

// write checks that an acknowledged write took effect, exactly once, while the client waited.
func (h *history) write(ctx context.Context, s store, key, value string) bool {
	return h.writeWithin(ctx, requestTime, s, key, value) == nil
}

func (h *history) writeWithin(ctx context.Context, limit time.Duration, s store, key, value string) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	name, _, _ := strings.Cut(key, "?")
	began, w := h.reference.position(), written{store: s, key: name, value: value[:min(len(value), prefixBytes)], began: time.Now()}
	defer func() { h.writes.add(w) }()
	w.err = s.put(ctx, key, value)
	if w.ended, w.refused, value = time.Now(), refused(w.err), w.value; w.err != nil {
		if answered(w.err) && !w.refused {
			h.trace.add("a write has an unknown outcome: %v", w.err)
		}
		return w.err
	}
	effects, steps := 0, h.reference.since(began)
	for i, after := range steps[1:] {
		if n := countEffects(s, steps[i], after, key, value); n > 0 {
			effects, w.position = effects+n, began+i+1
			if s.lookUp(after.View, key) != value {
				h.trace.add(overwrittenInEntry)
			}
		}
	}
	if effects != 1 {
		h.fail("%T acknowledged the write of %.20q to %s, which is in the committed log %d times", s, value, key, effects)
	}
	return nil
}

// read checks that a read returns the value that the key had at some time while the client waited.
func (h *history) read(ctx context.Context, s store, key string) {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	began := h.reference.position()
	value, err := s.get(ctx, key)
	steps := h.reference.since(began)
	if err == nil && !slices.ContainsFunc(steps, func(at step) bool { return s.lookUp(at.View, key) == value }) {
		h.fail("%T read %q from %s, which had the value %q when the read began", s, value, key, s.lookUp(steps[0].View, key))
	}
}

// watcher holds the last value that a watch has delivered.
type watcher struct{ seen atomic.Pointer[string] }

func (w *watcher) deliver(value string) { w.seen.Store(&value) }

// current returns an error unless the watcher has the key's current value.
func (w *watcher) current(h *history, s store, key string) error {
	want := s.lookUp(h.reference.current(), key)
	if seen := w.seen.Load(); seen == nil {
		return fmt.Errorf("the watch of %T has delivered nothing", s)
	} else if *seen != want {
		return fmt.Errorf("the watch of %T last delivered %q, but %s has the value %q", s, *seen, key, want)
	}
	return nil
}

// clients are the goroutines that use the cluster.
type clients struct {
	*history
	load    context.Context
	running sync.WaitGroup
	checks  []func() error // succeed once all watches and features are current
}

// repeat calls do at random intervals until the clients stop.
func (c *clients) repeat(interval time.Duration, do func(*rand.Rand)) {
	random := c.random()
	c.running.Go(func() {
		for sleep(c.load, upTo(random, 2*interval)) {
			do(random)
		}
	})
}

func (h *history) startClients(load context.Context) *clients {
	c := &clients{history: h, load: load}
	etcd, zk := h.dialEtcd(), h.dialZooKeeper(h.client)
	consul := func(r *rand.Rand) store { return consulStore{h, pick(r, h.agents()...)} }
	for _, protocol := range []struct {
		store func(*rand.Rand) store
		watch func(key string, w *watcher)
	}{
		{consul, h.watchConsul},
		{func(r *rand.Rand) store { return pick(r, etcd...) }, func(key string, w *watcher) { h.watchEtcd(etcd, key, w) }},
		{func(*rand.Rand) store { return zk }, h.watchZooKeeper},
	} {
		c.repeat(200*time.Millisecond, func(r *rand.Rand) { h.write(load, protocol.store(r), "/register", unique()) })
		c.repeat(200*time.Millisecond, func(r *rand.Rand) { h.read(load, protocol.store(r), "/register") })
		c.startWatch(protocol.store, protocol.watch)
	}
	// A deposed leader is the most likely to serve a stale read, so each server has its own reader.
	for _, s := range h.servers {
		c.repeat(300*time.Millisecond, func(*rand.Rand) { h.read(load, consulStore{h, s}, "/register") })
	}
	c.repeat(200*time.Millisecond, c.checkStaleness)
	c.repeat(time.Second, c.registerNode)
	c.startAbandoning(etcd)
	c.startHolders(etcd)
	c.startRecipes(etcd, zk)
	c.startFeatureClients(etcd)
	return c
}

// startWatch changes a watched key only after the watcher has seen its value, so that a later
// event cannot hide a lost one.
func (c *clients) startWatch(connect func(*rand.Rand) store, watch func(string, *watcher)) {
	const key = "/watched"
	w, s := new(watcher), connect(c.random())
	check := func() error { return w.current(c.history, s, key) }
	c.checks = append(c.checks, check)
	c.tasks.Go(func() { watch(key, w) })
	c.repeat(300*time.Millisecond, func(r *rand.Rand) {
		if check() == nil {
			c.write(c.load, connect(r), key, unique())
		}
	})
}

// finish waits until the clients have stopped, and until all watches have delivered the last
// change.
func (c *clients) finish() {
	c.running.Wait()
	for _, check := range c.checks {
		c.await("the watches and features are current", convergeTime, check)
	}
}

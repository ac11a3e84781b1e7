package forward

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Reader answers queries of the state.
type Reader interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
}

// Copies is a client agent's cache for stale reads, used for DNS and token permissions. It
// refreshes each entry with a blocking query, and keeps serving it while no server is
// reachable. An entry is dropped when it is idle, when access to it is denied, or when it does
// not fit.
type Copies struct {
	from  Reader
	ctx   context.Context // ends with the agent
	count *CopyCounts
	began time.Time

	bytes atomic.Int64 // size of all cached results

	mu   sync.Mutex
	kept map[copyKey]*followed
}

// copyKey identifies a cache entry.
type copyKey struct{ query, datacenter, token string }

// queryKey returns a text that only equal queries share, or "".
func queryKey(q any) string {
	if key, ok := state.CacheKey(q); ok { // much faster, and covers the queries of services
		return "=" + key
	}
	text, err := json.Marshal(q)
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%T %s", q, text)
}

// CopyCounts holds the metrics of all Copies of an agent.
type CopyCounts struct {
	// Kept is the number of entries.
	Kept atomic.Int64
	// Fetched and Failed count refreshes, and Forgotten counts the idle entries that were dropped.
	Fetched, Failed, Forgotten atomic.Uint64
}

// followed is a cache entry.
type followed struct {
	ready chan struct{} // closed when there is a first answer, or an error

	mu      sync.Mutex
	value   any
	meta    mvcc.Meta
	err     error     // of the first question, or that the token of who asks has ended
	sure    time.Time // when a server last confirmed it
	current bool      // a server is being waited for, and would tell of a change
	asked   time.Time
	bound   time.Duration // how old an answer may be, as was asked for last; zero is no bound
}

// age is how old the answer may be by now; f.mu is held.
func (f *followed) age() time.Duration { return f.meta.LastContact + time.Since(f.sure) }

// NewCopies returns an empty Copies over a Reader, which adds to count. It ends with ctx.
func NewCopies(ctx context.Context, from Reader, count *CopyCounts) *Copies {
	return &Copies{from: from, ctx: ctx, count: count, began: time.Now(), kept: map[copyKey]*followed{}}
}

// Read serves stale reads from the cache and passes all others through.
func (c *Copies) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if o.Mode != mvcc.Stale || o.Index > 0 {
		return c.from.Read(ctx, o, q)
	}
	key := copyKey{datacenter: o.Datacenter, token: o.Token}
	if key.query = queryKey(q); key.query == "" || len(key.query)+len(o.Token) > maxSharedQuery {
		return c.from.Read(ctx, o, q)
	}
	f, fresh := c.entry(key, o.MaxStale)
	if f == nil {
		return c.from.Read(ctx, o, q)
	}
	if fresh {
		o.Token, o.Datacenter = strings.Clone(o.Token), strings.Clone(o.Datacenter) // they may be slices of a much larger URL
		go c.follow(f, copyKey{key.query, o.Datacenter, o.Token}, o, q)
	}
	select {
	case <-f.ready: // first, because the context of a DNS query starts a timer in Done
	default:
		select {
		case <-f.ready:
		case <-ctx.Done():
			return nil, mvcc.Meta{}, ctx.Err()
		}
	}
	f.mu.Lock()
	f.asked, f.bound = time.Now(), o.MaxStale
	value, meta, err, current, age := f.value, f.meta, f.err, f.current, f.age()
	f.mu.Unlock()
	late := o.MaxStale > 0 && age > o.MaxStale
	switch {
	case err != nil:
		return nil, meta, err
	case current && late:
		// The server that is waited for may itself not hear of changes any more.
		return c.from.Read(ctx, o, q)
	case current && !fresh && isVolatile(value):
		if value, meta, err := c.from.Read(ctx, o, q); err == nil || isFinal(err) {
			return value, meta, err
		}
	case !current:
		meta.LastContact, meta.KnownLeader = age, false
		if late {
			return nil, meta, &mvcc.Error{Code: mvcc.NoLeader, Text: "no server can be reached, and the cached result is " + age.Round(time.Second).String() + " old"}
		}
	}
	return value, meta, nil
}

// entry returns what is kept under a key, and whether it was made just now, for answers
// no older than bound; nil if no more can be kept.
func (c *Copies) entry(key copyKey, bound time.Duration) (f *followed, fresh bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f, ok := c.kept[key]; ok {
		return f, false
	}
	if len(c.kept) >= maxFollowed || c.ctx.Err() != nil {
		return nil, false
	}
	f = &followed{ready: make(chan struct{}), asked: time.Now(), bound: bound}
	key.datacenter, key.token = strings.Clone(key.datacenter), strings.Clone(key.token)
	c.kept[key] = f
	c.count.Kept.Add(1)
	return f, true
}

func (c *Copies) forget(key copyKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.kept, key)
	c.count.Kept.Add(-1)
}

// subscribed reports whether the agent's subscription carries the refreshes of an entry.
func (c *Copies) subscribed(o mvcc.ReadOptions) bool {
	from, ok := c.from.(WhileReachable)
	return ok && !mvcc.IsRemote(o.Datacenter, from.Servers.Datacenter)
}

// follow refreshes one entry until it is dropped.
func (c *Copies) follow(f *followed, key copyKey, o mvcc.ReadOptions, q any) {
	defer c.forget(key)
	var size int64 // this entry's share of c.bytes
	defer func() { c.bytes.Add(-size) }()
	bound := o.MaxStale
	o.MaxStale = 0
	nothing, volatile, lagging, failed := false, false, false, false
	for first := true; c.ctx.Err() == nil; first = false {
		o.Wait = 0
		if o.Index > 0 && !failed {
			o.Wait = waitFor(nothing || volatile, bound)
			if c.subscribed(o) && !volatile { // the waits end together, so that one request confirms them
				o.Wait -= time.Since(c.began) % o.Wait
			}
		}
		if lagging { // the end of the lag wakes no query, and the ACL down policy depends on it
			o.Wait = min(o.Wait, followLagging)
		}
		value, meta, err := c.from.Read(c.ctx, o, q)
		lagging, failed = meta.LastContact > rpc.MaxLag, err != nil
		nothing, volatile = err == nil && isNothing(value), isVolatile(value)
		full := false
		if err == nil {
			c.count.Fetched.Add(1)
			growth := int64(state.AnswerSize(value)) - size
			size += growth
			full = c.bytes.Add(growth) > maxFollowedBytes && growth > 0
		} else {
			c.count.Failed.Add(1)
		}
		f.mu.Lock()
		o.Index = f.update(value, meta, err, first, o.Index)
		bound = f.bound
		idle := time.Since(f.asked) > followTime(nothing)
		f.mu.Unlock()
		if first {
			close(f.ready)
		}
		if idle {
			c.count.Forgotten.Add(1)
		}
		if idle || full || first && err != nil || isFinal(err) {
			return
		}
		if err != nil {
			timer := time.NewTimer(followRetry)
			select {
			case <-timer.C:
			case <-c.ctx.Done():
			}
			timer.Stop()
		}
	}
}

// update records the outcome of a refresh and returns the index for the next. f.mu must be
// held.
func (f *followed) update(value any, meta mvcc.Meta, err error, first bool, index uint64) uint64 {
	switch {
	case err == nil && meta.Index < f.meta.Index && meta.LastContact > max(f.age(), rpc.MaxLag):
		// This server lost the leader before the cached result was current.
		f.current = false
		return f.meta.Index
	case err == nil:
		f.value, f.meta, f.sure, f.current = value, meta, time.Now(), true
		if meta.Index < index {
			return 0 // the state was replaced: begin anew
		}
		return meta.Index
	case first:
		f.err = err
	case isFinal(err):
		f.value, f.err = nil, err // a server answered: what is kept may not be seen any more
	default:
		f.current = false
		return index
	}
	return 0
}

// isFinal reports whether an error invalidates the cached result.
func isFinal(err error) bool {
	code := mvcc.CodeOf(err)
	return code == mvcc.Denied || code == mvcc.NoPath
}

// isVolatile reports whether a result can change without waking a blocking query. It is served
// from the cache only if the servers fail.
func isVolatile(value any) bool {
	found, _ := value.(*prepared.Found)
	return found != nil && found.Volatile
}

// followTime is how long an answer is kept that nobody asks for.
func followTime(nothing bool) time.Duration {
	if nothing {
		return followNothing
	}
	return followFor
}

// waitFor is how long a question for a change waits. Where answers may not be old, the
// server has to confirm soon that they are not.
func waitFor(nothing bool, bound time.Duration) time.Duration {
	wait := followWait
	if nothing {
		wait = followNothing
	}
	if bound > 0 {
		wait = min(wait, max(bound/2, followLeast))
	}
	return wait
}

// isNothing reports whether an answer says that there is none: anybody can ask for names
// that nobody has.
func isNothing(value any) bool {
	switch v := reflect.ValueOf(value); v.Kind() {
	case reflect.Slice:
		return v.Len() == 0
	case reflect.Pointer:
		return v.IsNil()
	}
	return value == nil
}

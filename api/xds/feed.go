package xds

import (
	"bytes"
	"cmp"
	"context"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// feedKey identifies a feed. Subscriptions with equal keys get the same assignment, and so share a
// feed.
type feedKey struct {
	name, token, zone string
	dialect           dialect
}

// feed keeps the assignment for one resource up to date with a blocking query. All streams that
// subscribe with the same [feedKey] share it.
type feed struct {
	key    feedKey
	latest atomic.Pointer[update] // nil before the first result
	stop   context.CancelFunc
	// interrupt cancels the feed's running query. If woken is set, the next query returns at once
	// instead of blocking.
	interrupt atomic.Pointer[context.CancelFunc]
	woken     atomic.Bool

	subscribers map[chan<- struct{}]bool // guarded by feeds.mu
}

// update is one version of a feed's assignment. If denied is set, the update instead reports that
// the token was denied, which ends the feed.
type update struct {
	assignment *anypb.Any
	version    consumer.Version
	// filtered is set if ACLs hid instances.
	filtered bool
	denied   error
}

// feeds holds the feeds that have subscribers.
type feeds struct {
	store    Store
	host     netip.Addr
	settings func() settings
	running  sync.WaitGroup

	mu    sync.Mutex
	byKey map[feedKey]*feed
}

func newFeeds(c Config) *feeds {
	return &feeds{store: c.Store, host: c.Host, settings: c.settings, byKey: map[feedKey]*feed{}}
}

// subscribe returns the feed for key, and starts it if necessary. The feed signals each update with
// a non-blocking send on wake.
func (all *feeds) subscribe(key feedKey, wake chan<- struct{}) (*feed, error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	f := all.byKey[key]
	if f == nil {
		if len(all.byKey) >= maxFeeds {
			return nil, status.Errorf(codes.ResourceExhausted, "this agent already serves %d combinations of resource, token and zone, which is the limit", maxFeeds)
		}
		ctx, stop := context.WithCancel(context.Background())
		f = &feed{key: key, stop: stop, subscribers: map[chan<- struct{}]bool{}}
		all.byKey[key] = f
		all.running.Go(func() { all.follow(ctx, f) })
	}
	f.subscribers[wake] = true
	return f, nil
}

func (all *feeds) unsubscribe(f *feed, wake chan<- struct{}) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if delete(f.subscribers, wake); len(f.subscribers) == 0 {
		all.remove(f)
	}
}

// remove stops a feed. The caller holds all.mu.
func (all *feeds) remove(f *feed) {
	f.stop()
	if all.byKey[f.key] == f {
		delete(all.byKey, f.key)
	}
}

// publish stores u as the feed's latest update, and wakes the subscribers. It does not wake them if
// u differs from the previous update only in its version.
func (all *feeds) publish(f *feed, u *update) {
	if old := f.latest.Load(); old != nil && u.denied == nil && bytes.Equal(old.assignment.Value, u.assignment.Value) {
		u.assignment = old.assignment
		if old.filtered == u.filtered {
			f.latest.Store(u)
			return
		}
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	f.latest.Store(u)
	if u.denied != nil {
		// Let the next stream start a new feed, because the token may be valid again by then.
		all.remove(f)
	}
	for wake := range f.subscribers {
		loop.Wake(wake)
	}
}

// watchSettings interrupts all queries when the settings change, until ctx is done.
func (all *feeds) watchSettings(ctx context.Context) {
	previous := all.settings()
	for range loop.Ticks(ctx, settingsInterval) {
		if current := all.settings(); current != previous {
			previous = current
			all.mu.Lock()
			for _, f := range all.byKey {
				f.interruptQuery()
			}
			all.mu.Unlock()
		}
	}
}

// follow publishes the changes of an assignment until ctx is done or the token is denied. While
// reads fail it publishes nothing, so clients keep their endpoints.
func (all *feeds) follow(ctx context.Context, f *feed) {
	q := queryOf(f.key.name)
	_, portName := cutPort(f.key.name)
	if q.Service == "" { // a query without a service would select all services
		all.publish(f, &update{assignment: encodeAssignment(f.key.name, f.key.dialect, nil)})
		return
	}
	o := mvcc.ReadOptions{Mode: mvcc.Stale}
	var generation mvcc.Generation // generation of the last published result
	for previous := all.settings(); ctx.Err() == nil; {
		query, done := f.interruptible(ctx)
		settings := all.settings()
		if f.woken.Swap(false) || settings != previous {
			previous, o.Wait = settings, time.Millisecond
		}
		o.Token = cmp.Or(f.key.token, settings.defaultToken)
		entries, meta, err := all.read(query, o, generation, q)
		interrupted := query.Err() != nil
		done()
		switch {
		case mvcc.CodeOf(err) == mvcc.Denied:
			all.publish(f, &update{denied: err})
			return
		case err != nil && interrupted && f.woken.Load():
		case err != nil:
			o.Wait = recheckWait
			backoff.Sleep(ctx, retryDelay)
		default:
			o.Index, o.Wait, generation = meta.Index, queryWait, meta.Generation
			found := endpointsOf(entries, health.Caller{Zone: f.key.zone, Host: all.host, Port: portName, OnlyPassing: settings.onlyPassing})
			all.publish(f, &update{assignment: encodeAssignment(f.key.name, f.key.dialect, found), version: consumer.VersionOf(meta), filtered: meta.Filtered})
		}
	}
}

// read runs a feed's query, and guards against a result that is older than the endpoints that
// clients already have. Any server may lag behind, so read repeats the query at the leader if this
// is the feed's first result, or if the index has gone backwards. published is the
// [mvcc.Generation] of the feed's last published result.
func (all *feeds) read(ctx context.Context, o mvcc.ReadOptions, published mvcc.Generation, q *health.ServiceQuery) ([]health.Entry, mvcc.Meta, error) {
	value, meta, err := all.store.Read(ctx, o, q)
	entries, _ := value.([]health.Entry)
	if err != nil || (o.Index > 0 && meta.Index >= o.Index) {
		return entries, meta, err
	}
	// Two kinds of result are published without the leader's confirmation, because no leader could
	// give it:
	//
	//   - A result with held instances, which the agent keeps serving although the servers have
	//     lost them.
	//   - A result from the agent's cache, if it is the feed's first or belongs to another
	//     generation. Within one generation, a cached result with a lower index is simply outdated.
	if meta.HeldInstances > 0 || (meta.Cached && (o.Index == 0 || meta.Generation != published)) {
		return entries, meta, nil
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	value, confirmed, err := all.store.Read(ctx, mvcc.ReadOptions{Token: o.Token}, q)
	if err == nil {
		return value.([]health.Entry), confirmed, nil
	}
	// The leader could not confirm the result. Publish the feed's first result anyway, unless it
	// has no endpoints, because a new client is better off with old endpoints than with none.
	if o.Index == 0 && mvcc.CodeOf(err) != mvcc.Denied && len(endpointsOf(entries, health.Caller{Host: all.host})) > 0 {
		return entries, meta, nil
	}
	return nil, meta, err
}

// interruptible returns the context for the feed's next query, which interruptQuery can cancel.
func (f *feed) interruptible(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	f.interrupt.Store(&cancel)
	return ctx, cancel
}

// queryOf returns the query for a resource name, which is [TAG.]SERVICE[.service.PORT.port].
// A tag can contain dots, so the name of the service is the part after the last dot.
func queryOf(name string) *health.ServiceQuery {
	name, _ = cutPort(name)
	dot := strings.LastIndexByte(name, '.')
	q := &health.ServiceQuery{Service: name[dot+1:]}
	if dot > 0 {
		q.Tags = []string{name[:dot]}
	}
	return q
}

// cutPort splits a resource name that ends in ".service.PORT.port". Any other name selects the
// default port, and is returned whole.
func cutPort(name string) (rest, portName string) {
	const keyword = ".service."
	before, found := strings.CutSuffix(name, ".port")
	at := strings.LastIndex(before, keyword)
	if !found || at < 1 || at+len(keyword) == len(before) {
		return name, ""
	}
	return before[:at], before[at+len(keyword):]
}

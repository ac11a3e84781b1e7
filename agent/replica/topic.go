package replica

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/muster-sd/muster/agent/replica/subscription"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

// subscriptions holds the state that the subscriptions of all client agents share.
type subscriptions struct {
	// whole caches complete encoded results by their checksum, for agents to which no differences
	// can be sent.
	whole *cache.Cache[subscription.Checksum, []byte]
	// retired holds the last unfiltered result of each query that has lost all of its subscribers.
	// If all agents reconnect at once, they can therefore still receive differences instead of
	// whole results.
	retired *cache.Cache[string, *version]
	// polled holds the last version of each result that [Store.Differences] has encoded for
	// blocking queries outside a subscription.
	polled *cache.Cache[pollKey, *version]

	mu     sync.Mutex
	open   map[[16]byte]*subscriber
	topics map[topicKey]*topic
}

func (all *subscriptions) init(pool *cache.Pool) {
	all.whole = cache.Join(pool, cache.New[subscription.Checksum, []byte](maxAnswers, maxWholeBytes))
	all.retired = cache.Join(pool, cache.New[string, *version](maxAnswers, maxRetiredBytes))
	all.polled = cache.Join(pool, cache.New[pollKey, *version](maxAnswers, maxAnswerBytes))
	all.open, all.topics = map[[16]byte]*subscriber{}, map[topicKey]*topic{}
}

// topicKey identifies a topic: a query, and the permissions by which its result is filtered.
type topicKey struct {
	query string
	// permissions is nil if the result is not filtered. Otherwise it is the channel from
	// [Rights.Follow], which identifies the caller's current permissions.
	permissions <-chan struct{}
}

// topic is the result of one query, shared by all subscribers that watch the query with the same
// permissions. After a change, the first subscriber that needs the new result computes it for all
// of them.
type topic struct {
	key     topicKey
	q       any
	dropped chan struct{} // closed when the last follower has left
	users   int           // guarded by subscriptions.mu

	mu        sync.Mutex
	followers map[*follower]struct{}
	version   *version
	watched   bool // the field version is current, and topic.await waits for a change
	// bytes is the memory of this shared result that is charged to the budget for clients. group is
	// the budget's group that pays for it.
	bytes int
	group memory.Group
}

// version is a topic's result at one point in time. It is immutable.
type version struct {
	*subscription.Result
	// event holds the metadata that is sent with the result, such as its index. Its Parts field,
	// which would carry the differences, is empty.
	event subscription.Event
	// viewIndex is the index of the view that was read.
	viewIndex uint64
	// steps holds the differences that lead from recent results to this one, oldest first.
	steps []step
}

// size estimates the memory that a cached version uses. That includes its rows, which the version
// may keep alive after the state has dropped them.
func (v *version) size() int { return 2*v.Bytes + topicEntryBytes*v.Len() + stepBytes(v.steps) }

// step is the difference from one result to the next.
type step struct {
	from       subscription.Checksum
	difference []byte
}

var (
	errDeclined     = errors.New("the query cannot be part of a subscription")
	errViewOutdated = errors.New("a newer view is needed")
)

// join subscribes f to the shared result with the given key, and creates that result's topic if
// necessary.
func (all *subscriptions) join(key topicKey, q any, f *follower) *topic {
	all.mu.Lock()
	t := all.topics[key]
	if t == nil {
		t = &topic{key: key, q: q, dropped: make(chan struct{}), followers: map[*follower]struct{}{}}
		if key.permissions == nil {
			t.version, _ = cache.Get(all.retired, key.query)
			cache.Delete(all.retired, key.query)
		}
		all.topics[key] = t
	}
	t.users++
	all.mu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.followers[f] = struct{}{}
	return t
}

// leaveTopic detaches a subscribed query from the result that it shares with other agents, if it
// has one.
func (s *Store) leaveTopic(f *follower) {
	t, all := f.topic, &s.subscriptions
	if t == nil {
		return
	}
	f.topic = nil
	all.mu.Lock()
	t.users--
	last := t.users == 0
	if last {
		delete(all.topics, t.key)
	}
	all.mu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if delete(t.followers, f); last {
		close(t.dropped)
		s.Budget.Clients().Return(t.group, t.bytes)
		if v := t.version; v != nil && v.Len() > 0 && t.key.permissions == nil {
			cache.Put(all.retired, t.key.query, v, len(t.key.query)+v.size())
		}
	}
}

// currentVersion returns the current result of a query that subscribers share. If that result may
// have changed, it first computes a new version from view.
func (s *Store) currentVersion(t *topic, view *state.View, token string, f *aclFilter) (*version, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.version != nil && view.Index < t.version.viewIndex && view != s.Machine.View() {
		// The shared result is newer than the view against which the caller was authorized. The
		// caller's permissions may have changed in between, so it must be authorized again.
		return nil, errViewOutdated
	}
	if t.watched {
		return t.version, nil
	}
	watch := &mvcc.Watch{}
	next, err := s.nextVersion(t, view, f, watch)
	if err == nil {
		err = s.charge(t, next, token)
	}
	if err != nil {
		watch.Reset()
		return nil, err
	}
	watch.Add(view.Gone())
	watch.Add(t.dropped)
	t.version, t.watched = next, true
	go t.await(watch)
	return next, nil
}

// await waits for the next change of the topic's result, and then notifies all subscriptions that
// watch it.
func (t *topic) await(watch *mvcc.Watch) {
	watch.Wait(context.Background(), nil)
	watch.Reset()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.watched = false
	for f := range t.followers {
		f.subscriber.notify(f)
	}
}

// nextVersion evaluates a topic's query in view. The caller must hold t.mu.
func (s *Store) nextVersion(t *topic, view *state.View, f *aclFilter, watch *mvcc.Watch) (*version, error) {
	a, err := s.Answer(view, t.q, watch)
	if err != nil {
		return nil, err
	}
	value, meta := s.respond(view, a, f, mvcc.Meta{})
	if s.failoverQuery(t.q, value) != nil {
		return nil, errDeclined
	}
	return successor(t.version, value, view.Index, subscription.Event{
		Kind: subscription.Changed, Index: a.Index, Changed: a.Changed, Epoch: meta.Epoch, Filtered: meta.Filtered,
	})
}

// successor returns the version that follows old and has the given value. It includes the recent
// differences that lead to that value. old may be nil.
func successor(old *version, value any, viewIndex uint64, event subscription.Event) (*version, error) {
	isFirst := old == nil
	if isFirst {
		old = &version{Result: &subscription.Result{}}
	}
	result, difference, err := subscription.Diff(old.Result, value)
	if err != nil {
		return nil, err
	}
	next := &version{Result: result, viewIndex: viewIndex, event: event}
	switch {
	case isFirst: // no earlier result to compute a difference from
	case old.Checksum == result.Checksum:
		next.steps = old.steps
	case difference.Size() < result.Bytes:
		encoded, err := difference.Encode()
		if err != nil {
			return nil, err
		}
		next.steps = append(slices.Clone(recentSteps(old.steps, result.Len())), step{old.Checksum, encoded})
	}
	return next, nil
}

// charge charges the memory of a shared query result, in its new version next, to the token whose
// subscriber has computed it, and refunds the previous charge. That way, no single token pays
// permanently for a topic that others share.
func (s *Store) charge(t *topic, next *version, token string) error {
	bytes, group := goroutineBytes+len(t.key.query)+topicEntryBytes*next.Len()+stepBytes(next.steps), queryGroup(token, t.q)
	if next.Len() == 0 {
		bytes += next.Bytes
	}
	s.Budget.Clients().Return(t.group, t.bytes)
	t.bytes = 0
	err := s.Budget.Clients().Take(group, bytes)
	if err == nil {
		t.group, t.bytes = group, bytes
	}
	return err
}

// recentSteps drops the oldest differences between a query's past results, until a new one can be
// added within the limits. entries is the number of entries in the result, which raises the limits.
func recentSteps(steps []step, entries int) []step {
	factor := min(max(entries/stepEntries, 1), maxStepFactor)
	for len(steps) >= factor*maxSteps || stepBytes(steps) > factor*maxStepBytes {
		steps = steps[1:]
	}
	return steps
}

func stepBytes(steps []step) (n int) {
	for _, s := range steps {
		n += len(s.difference)
	}
	return n
}

// differences returns the encoded changes that bring a subscriber's query result up to version v.
// have is the checksum of the result that the subscriber holds now.
//
// It returns the whole result of v instead, as a single element, in two cases: v.steps does not
// reach back to the subscriber's result, or the changes together are not smaller than the whole
// result. If that whole result is too large to be cached, differences only sets stream, and the
// caller must stream v.Whole(). Otherwise the server would hold a copy for each agent.
func (s *Store) differences(v *version, have subscription.Checksum) (parts [][]byte, stream bool, err error) {
	if have == v.Checksum {
		return nil, false, nil
	}
	for i, first := range slices.Backward(v.steps) {
		if first.from == have && stepBytes(v.steps[i:]) < v.Bytes {
			parts = make([][]byte, 0, len(v.steps)-i)
			for _, next := range v.steps[i:] {
				parts = append(parts, next.difference)
			}
			return parts, false, nil
		}
	}
	if v.Whole().Size() > cache.Largest(s.subscriptions.whole) {
		return nil, true, nil
	}
	whole, err := cache.Build(s.subscriptions.whole, v.Checksum, func([]byte) bool { return true }, func() ([]byte, int, error) {
		encoded, err := v.Whole().Encode()
		return encoded, len(encoded), err
	})
	return [][]byte{whole}, false, err
}

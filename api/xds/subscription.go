package xds

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/muster-sd/muster/agent/memory"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// subscription is a stream's interest in an assignment.
type subscription struct {
	// feed is nil while the token may not read the service, so that such clients cannot use up the feeds.
	// They get hidden instead.
	feed   *feed
	hidden *update
	sent   *anypb.Any
	// pending is the update in the response with the number pendingIn, until the client accepts or rejects it.
	pending   *update
	pendingIn uint64
	accepted  atomic.Pointer[update]
	// suspect is set from a rejection until an acceptance. The assignment then gets responses of its own.
	suspect bool
	// batched is set if the pending update is in a response with others.
	batched bool
	// endRecord is nil unless the client is recorded as a consumer.
	endRecord func()
}

// latest returns the current update, or nil if there is none yet.
func (sub *subscription) latest() *update {
	if sub.feed == nil {
		return sub.hidden
	}
	return sub.feed.latest.Load()
}

// moveTo charges the stream to another group.
func (s *stream) moveTo(g memory.Group) error {
	if err := s.take(g, memory.StreamBytes); err != nil {
		return err
	}
	s.config.Budget.Clients().Return(s.group, memory.StreamBytes)
	s.group = g
	return nil
}

func subscriptionGroup(token string) memory.Group {
	return memory.Group{Kind: "xDS subscriptions with this token", Token: token}
}

// take charges bytes to the agent's memory limit. Clients that are refused keep their endpoints and reconnect.
func (s *stream) take(g memory.Group, bytes int) error {
	if err := s.config.Budget.Clients().Take(g, bytes); err != nil {
		return status.Error(codes.ResourceExhausted, err.Error())
	}
	return nil
}

// subscribe replaces the subscriptions by those for the sorted names.
func (s *stream) subscribe(ctx context.Context, names []string) error {
	s.keepOnly(names)
	added := false
	for _, name := range names {
		if s.subscriptions[name] != nil {
			continue
		}
		if err := s.take(subscriptionGroup(s.token), subscriptionBytes+len(name)); err != nil {
			return err
		}
		s.subscriptions[name], added = new(subscription), true
	}
	if !added {
		return nil
	}
	return s.attach(ctx)
}

// keepOnly ends the subscriptions that are not among the sorted names.
func (s *stream) keepOnly(names []string) {
	for name, old := range s.subscriptions {
		if _, wanted := slices.BinarySearch(names, name); wanted {
			continue
		}
		if old.endRecord != nil {
			old.endRecord()
		}
		if old.feed != nil {
			s.feeds.unsubscribe(old.feed, s.wake)
		}
		s.config.Budget.Clients().Return(subscriptionGroup(s.token), subscriptionBytes+len(name))
		s.clearRejected(name)
		delete(s.subscriptions, name)
	}
}

// attach gives a feed to each subscription that lacks one, if the token may read its service.
func (s *stream) attach(ctx context.Context) (err error) {
	var token *acl.Asker // nil without ACLs, and during an outage
	if s.config.Resolve != nil {
		if token, err = s.resolve(ctx); mvcc.CodeOf(err) == mvcc.Denied {
			s.recordDenial(slices.Collect(maps.Keys(s.subscriptions)))
			return s.deny(err)
		}
	}
	s.recheck = nil
	outage := false
	for name, sub := range s.subscriptions {
		if sub.feed != nil {
			continue
		}
		if (token == nil && sub.hidden == nil) || (token != nil && token.Check(acl.Service, queryOf(name).Service, acl.Read) == nil) {
			sub.feed, err = s.feeds.subscribe(feedKey{name, s.token, s.zone, s.dialect}, s.wake)
			if err != nil {
				return err
			}
			s.record(name, sub)
			continue
		}
		if s.recheck == nil {
			s.recheck = time.After(recheckWait)
		}
		if sub.hidden != nil || outage {
			continue
		}
		hidden, err := s.isHidden(ctx, name)
		if outage = err != nil; hidden {
			sub.hidden = &update{assignment: encodeAssignment(name, s.dialect, nil), filtered: true}
		}
	}
	return nil
}

// isHidden reports whether a server confirms that the token sees no instance of a resource. The permissions may
// otherwise stem from the ACL down policy, and an outage must not empty an assignment.
func (s *stream) isHidden(ctx context.Context, name string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	o := mvcc.ReadOptions{Mode: mvcc.Stale, Token: cmp.Or(s.token, s.config.Settings().DefaultToken)}
	value, _, err := s.config.Store.Read(ctx, o, queryOf(name))
	entries, _ := value.([]health.Entry)
	return err == nil && len(entries) == 0, err
}

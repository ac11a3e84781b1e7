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

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

// subscription holds the state of one assignment that a stream has subscribed to.
type subscription struct {
	// feed supplies the assignment. It is nil while the token may not read the service, so that
	// clients without permission cannot use up maxFeeds. Such a client gets hidden, an empty
	// assignment, instead.
	feed   *feed
	hidden *update
	sent   *anypb.Any
	// pending is the update that was sent, but that the client has not yet accepted or rejected.
	// pendingIn is the number of the response that carried it.
	pending   *update
	pendingIn uint64
	accepted  atomic.Pointer[update]
	// sendAlone is true from the time that the client rejects a response with this assignment until
	// it accepts one. Meanwhile the assignment is sent in separate responses, so that it cannot
	// make the client skip others. The rejected version itself is not sent again.
	sendAlone bool
	// batched is true if the pending update was sent in one response with other assignments.
	batched bool
	// endRecord removes the client from the list of the service's consumers. It is nil if the
	// client is not listed.
	endRecord func()
}

// latest returns the newest version of the subscription's assignment, or nil if there is none yet.
func (sub *subscription) latest() *update {
	if sub.feed == nil {
		return sub.hidden
	}
	return sub.feed.latest.Load()
}

// chargeTo charges the stream's memory to the quota group g instead of its current group.
func (s *stream) chargeTo(g memory.Group) error {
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

// take charges bytes to the quota group g within the agent's memory limit. Its error ends the
// stream; the client then keeps its endpoints and reconnects.
func (s *stream) take(g memory.Group, bytes int) error {
	if err := s.config.Budget.Clients().Take(g, bytes); err != nil {
		return status.Error(codes.ResourceExhausted, err.Error())
	}
	return nil
}

// subscribe makes the stream's subscriptions match names, which must be sorted.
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
	var token *acl.Authorizer // nil without ACLs, and during an outage
	if s.config.Access != nil {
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

// isHidden reports whether a read from a server confirms that the token can see no instance of the
// resource name. The token's locally resolved permissions are not enough. During an outage they may
// come from the ACL down policy, and an outage must not empty a client's assignment.
func (s *stream) isHidden(ctx context.Context, name string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	o := mvcc.ReadOptions{Mode: mvcc.Stale, Token: cmp.Or(s.token, s.config.settings().defaultToken)}
	value, _, err := s.config.Store.Read(ctx, o, queryOf(name))
	entries, _ := value.([]health.Entry)
	return err == nil && len(entries) == 0, err
}

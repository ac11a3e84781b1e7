package conformance

import (
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	electionpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// withLockPairs runs a test over gRPC and through the gateway, each with new servers that have the leases 1 to 5.
func withLockPairs(t *testing.T, test func(lockPair)) {
	t.Parallel()
	for name, gateway := range map[string]bool{"gRPC": false, "gateway": true} {
		t.Run(name, func(t *testing.T) {
			p := lockPair{startPair(t), gateway}
			for id := range int64(5) {
				p.do(&pb.LeaseGrantRequest{ID: id + 1, TTL: 3600})
			}
			test(p)
			t.Logf("compared %d responses", p.compared)
		})
	}
}

func lock(name string, lease int64) *lockpb.LockRequest {
	return &lockpb.LockRequest{Name: []byte(name), Lease: lease}
}

func unlock(key string) *lockpb.UnlockRequest { return &lockpb.UnlockRequest{Key: []byte(key)} }

func campaign(name string, lease int64, value string) *electionpb.CampaignRequest {
	return &electionpb.CampaignRequest{Name: []byte(name), Lease: lease, Value: []byte(value)}
}

func leaderKey(name string, lease, revision int64) *electionpb.LeaderKey {
	return &electionpb.LeaderKey{Name: []byte(name), Key: fmt.Appendf(nil, "%s/%x", name, lease), Lease: lease, Rev: revision}
}

func proclaim(key *electionpb.LeaderKey, value string) *electionpb.ProclaimRequest {
	return &electionpb.ProclaimRequest{Leader: key, Value: []byte(value)}
}

func resign(key *electionpb.LeaderKey) *electionpb.ResignRequest {
	return &electionpb.ResignRequest{Leader: key}
}

func leader(name string) *electionpb.LeaderRequest {
	return &electionpb.LeaderRequest{Name: []byte(name)}
}

// Waiters get a lock in the order of their arrival, however the holder loses it.
func TestDifferentialLockWaiters(t *testing.T) {
	withLockPairs(t, func(p lockPair) {
		p.call(lock("n", 5))
		first, canceled, second, third := p.enqueue(lock("n", 4), 2), p.enqueue(lock("n", 1), 3), p.enqueue(lock("n", 3), 4), p.enqueue(lock("n", 2), 5)
		canceled.cancel()
		p.awaitKeys(4)
		first.expectWaiting()
		p.call(unlock("n/5"))
		first.next()
		p.call(unlock("n/5"))
		second.expectWaiting()
		p.do(&pb.LeaseRevokeRequest{ID: 4})
		second.next()

		p.do(&pb.LeaseGrantRequest{ID: 6, TTL: 3600})
		revoked := p.enqueue(lock("n", 6), 3)
		p.do(&pb.LeaseRevokeRequest{ID: 6})
		third.expectWaiting()
		p.do(&pb.DeleteRangeRequest{Key: []byte("n/3")})
		third.next()

		// Any key below the lock's name competes for the lock, such as the key of a client-side
		// lock recipe or of a lock with a nested name.
		p.call(lock("n/nested", 1))
		p.call(unlock("n/2"))
		revoked.next()
		last := p.enqueue(lock("n", 5), 2)
		last.expectWaiting()
		p.call(unlock("n/nested/1"))
		last.next()
	})
}

// A lock passes on when its lease expires, and that lease cannot be used again.
func TestDifferentialLockExpiry(t *testing.T) {
	withLockPairs(t, func(p lockPair) {
		p.call(lock("n", 1))
		waiter := p.enqueue(lock("n", 2), 2)
		// Attach the holder's key to a short lease only now, so that the lease cannot expire during
		// an earlier comparison of the two servers' keys.
		p.do(&pb.LeaseGrantRequest{ID: 6, TTL: 5})
		p.do(&pb.PutRequest{Key: []byte("n/1"), Lease: 6})
		waiter.next()
		p.call(lock("n", 6))
		p.call(campaign("e", 6, "a"))
	})
}

func TestDifferentialElection(t *testing.T) {
	withLockPairs(t, func(p lockPair) {
		p.call(leader("e"))
		early := p.observe("e")
		revision := p.call(campaign("e", 3, "a"))
		first := leaderKey("e", 3, revision)
		early.next()
		second, canceled, third := p.enqueue(campaign("e", 2, "b"), 2), p.enqueue(campaign("e", 4, "c"), 3), p.enqueue(campaign("e", 1, "d"), 4)
		canceled.cancel()
		p.awaitKeys(3)
		late := p.observe("e")
		late.next()
		changed := func() {
			p.t.Helper()
			early.next()
			late.next()
			p.call(leader("e"))
		}
		for _, value := range []string{"x", "x", ""} {
			p.call(proclaim(first, value))
			changed()
		}
		p.call(proclaim(leaderKey("e", 2, revision+1), "not observed"))
		p.call(proclaim(leaderKey("e", 2, revision+1), "while waiting"))
		second.expectWaiting()
		p.call(resign(first))
		second.next()
		changed()
		p.call(proclaim(first, "too late"))
		p.call(resign(first))
		third.expectWaiting()
		p.do(&pb.LeaseRevokeRequest{ID: 2})
		third.next()
		changed()
		p.call(resign(leaderKey("e", 1, revision+3)))
		p.call(leader("e"))
		p.call(campaign("e", 3, "again"))
		changed()
		p.call(proclaim(first, "an earlier term"))
		p.call(resign(first))
		early.expectWaiting()
	})
}

func TestDifferentialLockEdgeCases(t *testing.T) {
	withLockPairs(t, func(p lockPair) {
		held := leaderKey("e", 1, p.call(campaign("e", 1, "a")))
		p.do(&pb.LeaseRevokeRequest{ID: 5})
		p.do(&pb.LeaseGrantRequest{ID: -171, TTL: 3600})
		for _, request := range []proto.Message{
			lock("n", 9), lock("n", 5), campaign("c", 9, "a"), campaign("c", 5, "a"), lock("\xff\x00", -171),
			lock("", 1), leader(""), unlock("/1"), campaign("", 2, ""), leader(""), unlock("/2"), leader(""),
			unlock(""), unlock("missing"),
			proclaim(nil, "a"), resign(nil),
			proclaim(&electionpb.LeaderKey{Lease: 1}, "a"), resign(&electionpb.LeaderKey{}),
			proclaim(leaderKey("e", 1, 0), "b"), resign(leaderKey("e", 1, 0)),
			proclaim(leaderKey("e", 1, 99), "b"), resign(leaderKey("e", 1, 99)),
			proclaim(leaderKey("missing", 1, 2), "b"), resign(leaderKey("missing", 1, 0)), proclaim(leaderKey("missing", 1, 0), "b"),
			proclaim(&electionpb.LeaderKey{Key: held.Key, Rev: held.Rev, Lease: 9}, "unknown lease"),
			proclaim(&electionpb.LeaderKey{Key: held.Key, Rev: held.Rev, Lease: 2}, "other lease"),
			proclaim(held, strings.Repeat("x", 1536<<10)), campaign("large", 1, strings.Repeat("x", 1536<<10)),
		} {
			p.call(request)
		}
		p.do(&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: pb.AlarmType_NOSPACE})
		for _, request := range []proto.Message{lock("full", 1), lock("full", 0), campaign("full", 1, "a"), proclaim(held, "a"), unlock("missing/1")} {
			p.call(request)
		}
	})
}

// A call without a lease gets a new one. Its ID is random, so only its TTL and the key's name are compared.
func TestDifferentialLockWithoutLease(t *testing.T) {
	withLockPairs(t, func(p lockPair) {
		held := leaderKey("p", 1, p.call(campaign("p", 1, "a")))
		held.Lease = 0
		for name, request := range map[string]proto.Message{"n": lock("n", 0), "e": campaign("e", 0, "a"), "p": proclaim(held, "b")} {
			describe := func(conn *grpc.ClientConn) string {
				ctx := testContext(p.t)
				r, err := lockCall{request, p.gateway}.invoke(ctx, conn)
				check(p.t, err)
				current, err := electionpb.NewElectionClient(conn).Leader(ctx, leader(name))
				check(p.t, err)
				kv := current.Kv
				lease, err := pb.NewLeaseClient(conn).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: kv.Lease})
				check(p.t, err)
				text := fmt.Sprintf("%v: %s=%s with a TTL of %d", normalize(r), kv.Key, kv.Value, lease.GrantedTTL)
				if kv.Lease == 0 {
					return text
				}
				return strings.NewReplacer(fmt.Sprintf("%x", kv.Lease), "LEASE", fmt.Sprint(kv.Lease), "LEASE").Replace(text)
			}
			if want, got := describe(p.etcd), describe(p.muster); got != want {
				p.t.Errorf("%T\netcd:   %s\nMuster: %s", request, want, got)
			}
		}
	})
}

// A repeated call returns the same key, which keeps its place in the queue. Only Muster writes the
// key again, so that an earlier canceled call cannot delete it.
func TestDifferentialRepeatedLock(t *testing.T) {
	withLockPairs(t, func(p lockPair) {
		p.call(campaign("changed", 1, "a"))
		for _, conn := range []*grpc.ClientConn{p.etcd, p.muster} {
			_, err := lockCall{campaign("changed", 1, "b"), p.gateway}.invoke(testContext(p.t), conn)
			check(p.t, err)
		}
		p.do(allKeys())
		for name, request := range map[string]proto.Message{"n": lock("n", 1), "e": campaign("e", 1, "a")} {
			repeat := func(conn *grpc.ClientConn, wantVersion int64) proto.Message {
				ctx := testContext(p.t)
				first, err := lockCall{request, p.gateway}.invoke(ctx, conn)
				check(p.t, err)
				again, err := lockCall{request, p.gateway}.invoke(ctx, conn)
				check(p.t, err)
				current, err := electionpb.NewElectionClient(conn).Leader(ctx, leader(name))
				check(p.t, err)
				kv := current.Kv
				if kv.Version != wantVersion || kv.CreateRevision != first.GetHeader().Revision || again.GetHeader().Revision != kv.ModRevision {
					p.t.Errorf("%v returned %v and %v, and left %v; want version %d", request, first, again, kv, wantVersion)
				}
				first.GetHeader().Revision = kv.ModRevision
				p.compare(request, first, again)
				return &pb.PutRequest{Key: kv.Key, Value: kv.Value, Lease: kv.Lease}
			}
			p.compare(request, repeat(p.etcd, 1), repeat(p.muster, 2))
		}
	})
}

// A candidate whose key is deleted fails at once. etcd lets it wait, and then reports it as elected.
func TestDifferentialRevokedCandidate(t *testing.T) {
	withLockPairs(t, func(p lockPair) {
		held := leaderKey("e", 1, p.call(campaign("e", 1, "a")))
		candidate := p.enqueue(campaign("e", 2, "b"), 2)
		p.do(&pb.LeaseRevokeRequest{ID: 2})
		if got := fmt.Sprint(<-candidate.got); !strings.Contains(got, "election: not leader") {
			p.t.Errorf("Muster returned %s", got)
		}
		candidate.expectWaiting()
		p.call(resign(held))
		want := <-candidate.want
		if _, elected := want.(*electionpb.CampaignResponse); !elected {
			p.t.Errorf("etcd returned %v", want)
		}
	})
}

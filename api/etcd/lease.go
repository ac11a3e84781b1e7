package etcd

import (
	"cmp"
	"context"
	"io"
	"math"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

func (s *server) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	grant := &etcd.Grant{ID: cmp.Or(r.ID, 1+rand.Int64N(math.MaxInt64)), TTL: r.TTL}
	result, err := s.apply(ctx, grant) // also raises a short grant.TTL to the minimum
	if err != nil {
		return nil, err
	}
	return &pb.LeaseGrantResponse{Header: s.header(result.Revision), ID: grant.ID, TTL: grant.TTL}, nil
}

func (s *server) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	result, err := s.apply(ctx, &etcd.Revoke{ID: r.ID})
	if err != nil {
		return nil, err
	}
	return &pb.LeaseRevokeResponse{Header: s.header(result.Revision)}, nil
}

func (s *server) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) (err error) {
	ctx := stream.Context()
	in, checkLeader := newInbox(ctx, stream.Recv), s.leaderCheck(ctx)
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	for err == nil {
		select {
		case m := <-in.messages:
			if m.err == io.EOF {
				return nil
			}
			if err = m.err; err == nil {
				err = s.keepAlive(stream, m.request.ID)
			}
		case <-poll.C:
			err = checkLeader()
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

// keepAlive renews a lease. A TTL of zero tells the client that the lease has ended.
func (s *server) keepAlive(stream pb.Lease_LeaseKeepAliveServer, id int64) error {
	began := time.Now()
	lease, err := s.leaseTime(stream.Context(), &etcd.KeepAlive{ID: id})
	s.Port.Measure("lease_keep_alive", began, err != nil)
	if err != nil {
		return err
	}
	if lease.Granted <= 0 {
		s.reportFailure(stream.Context(), errLateKeepAlive)
	}
	s.audit(stream.Context(), pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: id}, nil, nil)
	return stream.Send(&pb.LeaseKeepAliveResponse{Header: s.header(lease.Revision), ID: id, TTL: lease.Granted})
}

func (s *server) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	lease, err := s.leaseTime(ctx, &etcd.TimeToLive{ID: r.ID, Keys: r.Keys})
	if err != nil {
		return nil, err
	}
	response := &pb.LeaseTimeToLiveResponse{Header: s.header(lease.Revision), ID: r.ID, TTL: lease.Remaining, GrantedTTL: lease.Granted}
	if lease.Granted == 0 {
		response.TTL = -1
	}
	for _, key := range lease.Keys {
		response.Keys = append(response.Keys, []byte(key))
	}
	return response, nil
}

// leaseTime sends a KeepAlive or TimeToLive command to the leader, which holds the deadlines of all
// leases.
func (s *server) leaseTime(ctx context.Context, cmd any) (*etcd.LeaseTime, error) {
	token, err := s.token(ctx)
	if err != nil {
		return nil, err
	}
	return s.Store.LeaseTime(ctx, mvcc.WriteOptions{Token: token, Origin: s.origin(ctx)}, cmd)
}

func (s *server) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	response := new(pb.LeaseLeasesResponse)
	for after, more := int64(0), true; more; {
		page, err := read[etcd.LeasePage](ctx, s, mvcc.Default, &etcd.LeasesQuery{After: after})
		if err != nil {
			return nil, err
		}
		for _, l := range page.Leases {
			response.Leases, after = append(response.Leases, &pb.LeaseStatus{ID: l.ID}), l.ID
		}
		response.Header, more = s.header(page.Revision), page.More
	}
	return response, nil
}

package forward

import (
	"context"
	"crypto/sha256"

	"github.com/muster-sd/muster/agent/replica/callers"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// textRate is the error of a request above the rate limit. Clients compare it.
const textRate = "RPC rate limit exceeded"

// maxAcceptedTokens is how many tokens have their own share of the rate limit.
const maxAcceptedTokens = 1024

// Allow charges one request to the agent's rate limit, and returns an error if the limit is
// exceeded. All requests that are charged this way count as a single caller when the limit is
// shared among callers.
func (s *Store) Allow() error { return s.allowQuery(context.Background(), mvcc.ReadOptions{}, nil) }

// admit returns an error if an RPC is for another datacenter or exceeds the rate limit. It is for
// RPCs that are neither queries nor commands.
func (s *Store) admit(ctx context.Context, o mvcc.ReadOptions) error {
	if err := mvcc.CheckDatacenter(o.Datacenter, s.Datacenter); err != nil {
		return err
	}
	return s.allowQuery(ctx, o, nil)
}

// admitCommand returns an error if a command is for another datacenter or exceeds the rate limit.
func (s *Store) admitCommand(o mvcc.WriteOptions, cmd any) error {
	if err := mvcc.CheckDatacenter(o.Datacenter, s.Datacenter); err != nil || !s.rate.Limited() || state.IsRenewal(cmd) {
		return err
	}
	return s.allow(callers.Command(o.Token, o.Origin, cmd))
}

func (s *Store) allowQuery(ctx context.Context, o mvcc.ReadOptions, q any) error {
	if !s.rate.Limited() {
		return nil
	}
	return s.allow(callers.Query(ctx, o, q))
}

func (s *Store) allow(r callers.Request) error {
	_, valid := cache.Get(s.accepted, sha256.Sum256([]byte(r.Token)))
	if s.rate.Allow(r.Caller(valid || r.Token == "")) {
		return nil
	}
	s.Metrics.Count("client.rpc.exceeded")
	s.Incidents.RateLimited()
	return &mvcc.Error{Code: mvcc.RetryElsewhere, Text: textRate}
}

// noteAccepted records that a request with token has succeeded, so that the token gets its own
// share of the rate limit. A client agent has no other way to tell valid tokens from invented ones
// without an RPC.
func (s *Store) noteAccepted(token string) {
	if s.rate.Limited() {
		cache.Put(s.accepted, sha256.Sum256([]byte(token)), struct{}{}, 0)
	}
}

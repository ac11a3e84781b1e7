package replica

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/replica/callers"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/limit/fair"
	"github.com/muster-sd/muster/internal/mvcc"
)

// limits holds a server's rate limits for the reads and writes of clients and other agents.
type limits struct {
	read, write fair.Rate

	mu     sync.Mutex
	mode   string
	warned time.Time // when the last warning was logged
}

// Values of limits.request_limits.mode. Any other value disables the rate limits.
const (
	Permissive = "permissive" // log excess requests, but serve them
	Enforcing  = "enforcing"
)

// Error texts for requests over the rate limit. Clients compare them, so they must not change.
const (
	textElsewhere = "rate limit exceeded, try again later or against a different server"
	textLater     = "rate limit exceeded for operation that can only be performed by the leader, try again later"
)

func newLimits() *limits { return new(limits) }

// SetLimits sets the mode of the rate limits, and the number of reads and writes per second. Bursts
// of up to one second's worth of requests are allowed. A negative rate means no limit.
func (s *Store) SetLimits(mode string, reads, writes float64) {
	for limiter, perSecond := range map[*fair.Rate]float64{&s.limits.read: reads, &s.limits.write: writes} {
		if mode != Permissive && mode != Enforcing {
			perSecond = -1
		}
		limiter.Set(perSecond, int(min(max(perSecond, 1), math.MaxInt32)))
	}
	s.limits.mu.Lock()
	defer s.limits.mu.Unlock()
	s.limits.mode = mode
}

// Limited reports whether requests count against rate limits.
func (s *Store) Limited() bool {
	s.limits.mu.Lock()
	defer s.limits.mu.Unlock()
	return s.limits.mode == Permissive || s.limits.mode == Enforcing
}

// admitQuery checks the datacenter and the rate limit of a client's query.
func (s *Store) admitQuery(ctx context.Context, o mvcc.ReadOptions, q any) error {
	if err := mvcc.CheckDatacenter(o.Datacenter, s.Datacenter); err != nil || !s.limits.read.Limited() {
		return err
	}
	return s.admit(callers.Query(ctx, o, q), false)
}

// admitCommand checks the datacenter and the rate limit of a client's command.
func (s *Store) admitCommand(o mvcc.WriteOptions, origin mvcc.Origin, cmd any) error {
	err := mvcc.CheckDatacenter(o.Datacenter, s.Datacenter)
	if err != nil || !s.limits.write.Limited() || !state.RateLimited(s.Machine.View(), cmd) {
		return err
	}
	return s.admit(callers.Command(o.Token, origin, cmd), true)
}

// callerOf identifies the caller of a request, so that the rate limit can be shared fairly among
// callers. Tokens and services that do not exist get no share of their own, because a client could
// invent any number of them.
func (s *Store) callerOf(r callers.Request) fair.Caller {
	view := s.Machine.View()
	r = r.In(view.Catalog)
	if s.Enforcer == withoutACLs {
		r.Token = ""
	}
	if r.Token == "" {
		return r.Caller(true)
	}
	token, _ := view.ACL.Token(&acl.TokenQuery{Secret: acl.Secret(r.Token)}, nil)
	return r.Caller(token != nil)
}

// admit charges a request to a rate limit.
func (s *Store) admit(r callers.Request, write bool) error {
	limiter, name := &s.limits.read, "read_rate"
	if write {
		limiter, name = &s.limits.write, "write_rate"
	}
	if limiter.Allow(s.callerOf(r)) {
		return nil
	}
	s.limits.mu.Lock()
	mode := s.limits.mode
	s.limits.mu.Unlock()
	s.Metrics.Exceeded(write, mode, s.warn(name, mode))
	switch {
	case mode != Enforcing:
		return nil
	case write && s.Node.Leading():
		return &mvcc.Error{Code: mvcc.RetryLater, Text: textLater}
	default:
		return &mvcc.Error{Code: mvcc.RetryElsewhere, Text: textElsewhere}
	}
}

// warn logs that a rate limit was exceeded, at most once per rateLogInterval. It reports whether it
// has logged a message.
func (s *Store) warn(limit, mode string) bool {
	s.limits.mu.Lock()
	defer s.limits.mu.Unlock()
	if time.Since(s.limits.warned) < rateLogInterval {
		return false
	}
	s.limits.warned = time.Now()
	s.Logger.Warn("Rate limit exceeded (limits.request_limits)", "limit", limit, "mode", mode, incident.Rate.Attr())
	return true
}

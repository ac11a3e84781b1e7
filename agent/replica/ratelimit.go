package replica

import (
	"math"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/muster-sd/muster/kv/mvcc"
)

// limits bound how often clients and other agents may read and write.
type limits struct {
	read, write *rate.Limiter

	mu     sync.Mutex
	mode   string
	warned time.Time // when the log was told last
}

// Modes of limits.request_limits. All others limit nothing.
const (
	Permissive = "permissive" // the log is told, and every request is served
	Enforcing  = "enforcing"
)

// Texts of requests that are too many. Clients look for them.
const (
	textElsewhere = "rate limit exceeded, try again later or against a different server"
	textLater     = "rate limit exceeded for operation that can only be performed by the leader, try again later"
)

func newLimits() *limits {
	return &limits{read: rate.NewLimiter(rate.Inf, 0), write: rate.NewLimiter(rate.Inf, 0)}
}

// SetLimits changes how many reads and writes a second are served. A second's worth may
// come at once. A rate below zero is no limit.
func (s *Store) SetLimits(mode string, reads, writes float64) {
	for limiter, perSecond := range map[*rate.Limiter]float64{s.limits.read: reads, s.limits.write: writes} {
		if perSecond < 0 {
			perSecond = float64(rate.Inf) // an IEEE infinity can turn the token count into NaN
		}
		limiter.SetLimit(rate.Limit(perSecond))
		limiter.SetBurst(int(min(max(perSecond, 1), math.MaxInt32)))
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

// admit refuses a request for another datacenter, and one that is one too many.
func (s *Store) admit(datacenter string, write bool) error {
	if err := mvcc.CheckDatacenter(datacenter, s.Datacenter); err != nil {
		return err
	}
	s.limits.mu.Lock()
	mode := s.limits.mode
	s.limits.mu.Unlock()
	if mode != Permissive && mode != Enforcing {
		return nil
	}
	limiter, name := s.limits.read, "read_rate"
	if write {
		limiter, name = s.limits.write, "write_rate"
	}
	if limiter.Allow() {
		return nil
	}
	s.Exceeded(write, mode, s.warn(name, mode))
	switch {
	case mode == Permissive:
		return nil
	case write && s.Node.Leading():
		return &mvcc.Error{Code: mvcc.RetryLater, Text: textLater}
	default:
		return &mvcc.Error{Code: mvcc.RetryElsewhere, Text: textElsewhere}
	}
}

// warn tells the log that there were too many requests, but not of each, and reports whether it
// did.
func (s *Store) warn(limit, mode string) bool {
	s.limits.mu.Lock()
	defer s.limits.mu.Unlock()
	if time.Since(s.limits.warned) < rateLogInterval {
		return false
	}
	s.limits.warned = time.Now()
	s.Logger.Warn("Rate limit exceeded (limits.request_limits)", "limit", limit, "mode", mode)
	return true
}

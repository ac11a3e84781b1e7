// Package forward sends queries and commands to the servers of one datacenter. It selects a
// server, fails over when that server is down or slow, and retries until the hold timeout.
package forward

import (
	"context"
	"crypto/sha256"
	"errors"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/coalesce"
	"github.com/muster-sd/muster/agent/fair"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/kv/cache"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Caller makes calls to servers, by their node IDs.
type Caller interface {
	Apply(ctx context.Context, to string, r *rpc.ApplyRequest) ([]byte, error)
	Query(ctx context.Context, to string, r *rpc.QueryRequest, each func(rpc.Reply) error) error
	// Reachable reports whether a server can be called, as far as is known.
	Reachable(id string) bool
}

// Config is what a [Store] is made of.
type Config struct {
	// ID is the node ID of this agent.
	ID string
	// Datacenter is where the servers are.
	Datacenter string
	Pool       Pool
	Calls      Caller
	// Admit refuses an encoded command that a server of the cluster could not apply; nil
	// refuses none.
	Admit func(command []byte) error
	// Measure notes that a command was carried out; it may be nil.
	Measure func(cmd any, began time.Time)
	// Exceeded notes that a request was one too many; it may be nil.
	Exceeded func()
	// Hold is how long a request looks for a server, or a leader, that can answer.
	Hold time.Duration
	// TimeoutFactor lengthens the time after which a slow read is abandoned or also sent to another
	// server. In a large cluster, those repeats would keep the servers slow. Nil means 1.
	TimeoutFactor func() int
	// Now is the clock on the wall.
	Now func() time.Time
	// Caches is the memory that the agent's caches share. It may be nil.
	Caches *cache.Pool
	// Recovered reports whether this agent's cluster began with a recovery, even while its servers are down. It may be nil.
	Recovered func() bool
}

// Store is the replicated state as other servers have it.
type Store struct {
	Config
	// Servers chooses whom to ask.
	Servers *Router

	timeout atomic.Int64 // see SetLimits, in nanoseconds
	rate    fair.Rate
	// accepted holds the hashes of the tokens that have their own share of the rate.
	accepted *cache.Cache[[sha256.Size]byte, struct{}]
	// responses are answers of servers, by the bytes of the query. A server is told
	// which one is here, and sends nothing if that is still the answer for who asks.
	responses *cache.Cache[responseKey, *response]
	// lists is like responses, for results that can span the catalog.
	lists *cache.Cache[responseKey, *response]
	// shared are questions that several clients of this agent may ask at once.
	shared *cache.Cache[string, *coalesce.Group[answer]]
	// subscriber is nil before [Store.Subscribe].
	subscriber *subscriber
	generation generationWatch
}

// answer is what a server answered. Its value is shared: nobody may change it.
type answer struct {
	value any
	meta  mvcc.Meta
}

// New returns a Store without limits.
func New(cfg Config) *Store {
	if cfg.Measure == nil {
		cfg.Measure = func(any, time.Time) {}
	}
	if cfg.Exceeded == nil {
		cfg.Exceeded = func() {}
	}
	s := &Store{
		Config: cfg, Servers: newRouter(cfg.ID, cfg.Datacenter, cfg.Pool),
		accepted:  cache.New[[sha256.Size]byte, struct{}](maxAcceptedTokens, 0),
		responses: cache.New[responseKey, *response](maxResponses, maxResponseBytes).Join(cfg.Caches),
		lists:     cache.New[responseKey, *response](maxResponses, maxListBytes).Join(cfg.Caches),
		shared:    cache.New[string, *coalesce.Group[answer]](maxShared, 0),
	}
	s.Servers.probe, s.Servers.recovered = s.hasLeader, cfg.Recovered
	return s
}

// SetLimits changes how long a server may take beside what it is asked to wait, and how
// many requests a second, and at once, the servers are sent. A timeout of zero and a
// rate below it are no limits.
func (s *Store) SetLimits(timeout time.Duration, perSecond float64, burst int) {
	s.timeout.Store(int64(timeout))
	s.rate.Set(perSecond, burst)
}

// holdTimeout is how long a request looks for a server. It is short on an agent that never
// met one.
func (s *Store) holdTimeout() time.Duration {
	if !s.Servers.knowsAnyServer() {
		return min(s.Hold, firstContactTimeout)
	}
	return s.Hold
}

// scaled applies the timeout factor.
func (s *Store) scaled(timeout time.Duration) time.Duration {
	if s.TimeoutFactor == nil {
		return timeout
	}
	return timeout * time.Duration(s.TimeoutFactor())
}

// errNoServer says that no server is known.
var errNoServer = errors.New("no server is known")

// None is the error of a request for which no server could be found; last is what went
// wrong with the last one that was asked, or nil.
func (s *Store) None(last error) error {
	if last == nil || errors.Is(last, errNoServer) {
		return &mvcc.Error{Code: mvcc.NoLeader, Text: "No known Consul servers"}
	}
	var known *mvcc.Error
	if errors.As(last, &known) {
		return known
	}
	return &mvcc.Error{Code: mvcc.NoLeader, Text: "No server could be reached: " + last.Error()}
}

// Pause waits briefly, and returns the error of ctx if that is done first.
func Pause(ctx context.Context) error {
	if !backoff.Sleep(ctx, retryPause) {
		return ctx.Err()
	}
	return nil
}

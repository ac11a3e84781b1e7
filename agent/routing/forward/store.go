// Package forward sends queries and commands to the servers of one datacenter. It selects a server,
// fails over when that server is down or slow, and retries until the hold timeout.
//
// Suppose that a client agent waits in a blocking query at server A, when A is cut off from the
// other servers. Once A has lagged for rpc.MaxLag, it ends its blocking queries, and the responses
// report the lag. The agent moves A to the end of its list, sends the next query to server B, and
// receives the changes that A has missed. It uses A again once a probe shows that A has a leader.
// The agents could poll the servers' state instead, but that would cost RPCs even in a healthy
// cluster.
//
// If every server lags, the agent uses the stale results. The discovery cache, however, never
// replaces a cached result with an older one from a lagging server.
package forward

import (
	"context"
	"crypto/sha256"
	"errors"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/coalesce"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/limit/fair"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/wallclock"
)

// Caller sends RPCs to servers, which it addresses by node ID.
type Caller interface {
	Apply(ctx context.Context, to string, r *rpc.ApplyRequest) ([]byte, error)
	Query(ctx context.Context, to string, r *rpc.QueryRequest, each func(rpc.Reply) error) error
	// Reachable reports whether a server is believed to be reachable.
	Reachable(id string) bool
}

// Timing adapts timeouts to the cluster; see [rpc.Client].
type Timing interface {
	// TimeoutFactor returns a multiplier for the time after which a slow read is abandoned or also
	// sent to another server. A large cluster needs longer times, because the repeated reads would
	// keep its servers slow.
	TimeoutFactor() int
	// RoundTrip returns the round-trip time to a server, or zero if that time is unknown. Short
	// timeouts are extended for a distant server.
	RoundTrip(id string) time.Duration
}

// Metrics records the store's metrics; see telemetry.Registry.
type Metrics interface {
	Command(cmd any, began time.Time)
	Count(metric string)
}

// Config configures a [Store].
type Config struct {
	// ID is the node ID of this agent.
	ID string
	// Datacenter is the name of the servers' datacenter.
	Datacenter string
	Pool       Pool
	Calls      Caller
	Timing     Timing
	Metrics    Metrics
	// Versions rejects an encoded command that some server of the cluster could not apply.
	Versions interface{ Admit(command []byte) error }
	// Incidents is told of each request over the rate limit.
	Incidents interface{ RateLimited() }
	// Hold is the hold timeout: how long a request is retried while no server, or no leader, is
	// available.
	Hold  time.Duration
	Clock wallclock.Clock
	// Caches is the memory that the agent's caches share. It is nil for a temporary store, which the
	// pool would keep in memory.
	Caches *cache.Pool
	// Witness returns an error while the agent refuses servers that lack its latest data. That error
	// replaces the usual one of an outage. Witness is nil on a server.
	Witness interface{ Err() error }
}

// Store gives access to the replicated state through RPCs to the servers.
type Store struct {
	Config
	// Servers chooses the server for each request.
	Servers *Router

	timeout atomic.Int64 // timeout from SetLimits, in nanoseconds
	rate    fair.Rate
	// accepted holds the hashes of the tokens that a server has accepted. Each such token gets its
	// own share of the rate limit.
	accepted *cache.Cache[[sha256.Size]byte, struct{}]
	// responses caches the servers' responses by query. A request tells the server which version is
	// cached, and the server omits the result if that version is still correct for the caller.
	responses *cache.Cache[responseKey, *response]
	// lists is a second cache like responses, for results that can be as large as the catalog, such
	// as the list of all checks.
	lists *cache.Cache[responseKey, *response]
	// shared holds the groups that merge concurrent identical reads of this agent's clients into
	// one RPC.
	shared *cache.Cache[string, *coalesce.Group[answer]]
	// subscriber serves stale blocking queries from one shared RPC. It is nil until
	// [Store.Subscribe] is called.
	subscriber *subscriber
	generation generationWatch
}

// answer is a server's result with its metadata. The value is shared and must not be modified.
type answer struct {
	value any
	meta  mvcc.Meta
}

// New returns a Store that has no rate limit or RPC timeout until [Store.SetLimits] is called.
func New(cfg Config) *Store {
	s := &Store{
		Config: cfg, Servers: newRouter(cfg.ID, cfg.Datacenter, cfg.Pool),
		accepted:  cache.New[[sha256.Size]byte, struct{}](maxAcceptedTokens, 0),
		responses: cache.Join(cfg.Caches, cache.New[responseKey, *response](maxResponses, maxResponseBytes)),
		lists:     cache.Join(cfg.Caches, cache.New[responseKey, *response](maxResponses, maxListBytes)),
		shared:    cache.New[string, *coalesce.Group[answer]](maxShared, 0),
	}
	s.Servers.probe = s.hasLeader
	return s
}

// SetLimits sets the timeout and the rate limit of requests to servers. The timeout is in addition
// to the wait time of a blocking query, and zero means none. perSecond and burst are the rate
// limit, and a negative rate means none.
func (s *Store) SetLimits(timeout time.Duration, perSecond float64, burst int) {
	s.timeout.Store(int64(timeout))
	s.rate.Set(perSecond, burst)
}

// holdTimeout returns how long a request keeps looking for a server. The time is shorter if the
// agent has never known any server.
func (s *Store) holdTimeout() time.Duration {
	if !s.Servers.knowsAnyServer() {
		return min(s.Hold, firstContactTimeout)
	}
	return s.Hold
}

// Scale multiplies a timeout by [Timing.TimeoutFactor].
func (s *Store) Scale(timeout time.Duration) time.Duration {
	return timeout * time.Duration(s.Timing.TimeoutFactor())
}

// PreferredRoundTrip returns the round-trip time to the server that is tried first, or zero if that
// time is unknown.
func (s *Store) PreferredRoundTrip() time.Duration {
	if servers := s.Servers.List(); len(servers) > 0 {
		return s.Timing.RoundTrip(servers[0])
	}
	return 0
}

// Refusal returns the error of [Config.Witness], or nil on a server.
func (s *Store) Refusal() error {
	if s.Witness == nil {
		return nil
	}
	return s.Witness.Err()
}

// errNoServer says that no server is known.
var errNoServer = errors.New("no server is known")

// None returns the error for a request that no server could serve. last is the error from the last
// server that was tried, or nil.
func (s *Store) None(last error) error {
	if refusal := s.Refusal(); refusal != nil && (last == nil || rpc.TryElsewhere(last)) {
		last = refusal
	}
	if last == nil || errors.Is(last, errNoServer) {
		return &mvcc.Error{Code: mvcc.NoLeader, Text: "No known Consul servers"}
	}
	if known, ok := errors.AsType[*mvcc.Error](last); ok {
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

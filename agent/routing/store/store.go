// Package store gives front ends access to the replicated state. A front end only translates
// its protocol into queries and commands: a [Store] applies ACLs, rate limits and metrics,
// and behaves the same on servers and client agents.
package store

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/auth/access"
	"github.com/muster-sd/muster/agent/auth/enforce"
	"github.com/muster-sd/muster/agent/auth/tokens"
	"github.com/muster-sd/muster/agent/process/telemetry"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/routing/clientcache"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/routing/remote"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Config holds the parts of an agent that a [Store] uses.
type Config struct {
	// Node is the agent's node name.
	Node string
	// Replica serves requests on a server. If it is nil, Forward sends them to the servers.
	Replica *replica.Store
	Forward *forward.Store
	// Remote serves requests for other datacenters.
	Remote *remote.Router

	// Tokens holds the agent's own tokens. It is nil if ACLs are disabled.
	Tokens *tokens.Tokens
	// Enforcer resolves tokens on a server.
	Enforcer *enforce.Enforcer
	// Down configures how a client agent resolves tokens while it cannot reach any server.
	Down access.Down

	// Metrics records the durations of queries.
	Metrics interface {
		Took(metric string, began time.Time)
	}
	// CacheCounts receives the metrics of a client agent's caches.
	CacheCounts *clientcache.Counts
	// Cache configures the discovery cache of a client agent.
	Cache clientcache.Config
}

// backend is implemented by [replica.Store] and [forward.Store]. Both enforce their rate
// limits and record the metrics of commands.
type backend interface {
	forward.Reader
	writer
}

// Store reads and writes the replicated state on behalf of a caller, whose token is in the
// options of each call. It is safe for concurrent use.
type Store struct {
	config            Config
	backend           backend
	cached, discovery forward.Reader
	access            *access.Access
	cache             *clientcache.Cache // nil on a server
	detour            *detour            // the backend of a server; nil on a client agent
}

// New returns a Store. Its caches are refreshed until ctx is done.
func New(ctx context.Context, c Config) *Store {
	s := &Store{config: c}
	c.Remote.Tokens = c.Tokens
	if c.Replica != nil {
		s.detour = &detour{Store: c.Replica, life: ctx, others: c.Forward, acls: c.Tokens != nil}
		s.backend, s.cached, s.discovery = s.detour, s, forward.Settled{From: s, Servers: c.Forward}
		if c.Tokens != nil {
			s.access = access.Server(c.Node, c.Tokens.Recovery, s, c.Replica.View, c.Enforcer)
		}
		return s
	}
	c.Forward.Subscribe(ctx)
	servers := forward.WhileReachable{From: uncached{s}, Servers: c.Forward}
	if c.Tokens != nil {
		c.Cache.Tokens = c.Tokens
	}
	s.cache = clientcache.New(ctx, servers, c.Forward.AsSubscribed(), c.CacheCounts, c.Cache)
	s.backend, s.cached, s.discovery = c.Forward, s.cache, through{s.cache, servers}
	if c.Tokens != nil {
		s.access = access.Client(c.Cache.Caches, c.Node, c.Tokens.Recovery, s, s.cache, c.Forward, c.Down, c.Cache.Clock.Now)
	}
	return s
}

// Read evaluates a query. The result has the type that the query declares. It is shared and
// must not be modified. On a client agent, discovery reads pass through the discovery cache.
func (s *Store) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if s.cache != nil {
		return s.cache.ReadThrough(ctx, uncached{s}, o, q)
	}
	return s.read(ctx, o, q)
}

func (s *Store) read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if err := s.config.Tokens.RejectRecovery(o.Token); err != nil {
		return nil, mvcc.Meta{}, err
	}
	if s.isRemote(o.Datacenter) {
		return s.config.Remote.Read(ctx, o, q)
	}
	if metric := telemetry.OfQuery(q); metric != "" && o.Index == 0 {
		defer s.config.Metrics.Took(metric, time.Now())
	}
	return s.backend.Read(ctx, o, q)
}

// Apply executes a command at most once. The result has the Raft index of its log entry, and
// [state.Payload] returns the typed result of a command that declares one.
func (s *Store) Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (state.Result, error) {
	if err := s.config.Tokens.RejectRecovery(o.Token); err != nil {
		return state.Result{}, err
	}
	if s.isRemote(o.Datacenter) {
		return s.applyOnce(ctx, s.config.Remote, o, cmd)
	}
	result, err := s.applyOnce(ctx, s.backend, o, cmd)
	if s.isEarlySession(cmd, err) && s.awaitNode(ctx) {
		return s.applyOnce(ctx, s.backend, o, cmd)
	}
	return result, err
}

func (s *Store) isRemote(datacenter string) bool {
	return mvcc.IsRemote(datacenter, s.config.Forward.Datacenter)
}

// Cached returns a reader that serves stale reads from local memory, even while no server is
// reachable.
func (s *Store) Cached() forward.Reader { return s.cached }

// Discovery returns a reader that fails rather than report a service as empty only because this
// agent is joining or leaving.
func (s *Store) Discovery() forward.Reader { return s.discovery }

// Access resolves tokens for requests that do not touch the replicated state. It is nil if
// ACLs are disabled.
func (s *Store) Access() *access.Access { return s.access }

// AuthorizeRemote checks the ACL token of a request from another datacenter. It is for requests
// that bypass the store's reads and writes, which would otherwise check the token.
func (s *Store) AuthorizeRemote(ctx context.Context, token string, resource acl.Resource, name string, want acl.Access) error {
	if s.access == nil {
		return nil
	}
	caller, err := s.access.Authorizer(ctx, token)
	if err != nil {
		return err
	}
	return caller.Check(resource, name, want)
}

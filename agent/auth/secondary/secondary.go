// Package secondary implements ACLs on the servers of a secondary datacenter. It replicates
// global objects from the primary datacenter, forwards changes to them, and resolves tokens that
// are not replicated.
package secondary

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/muster-sd/muster/agent/auth/enforce"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Remote sends requests to the datacenter named in their options.
type Remote interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
	Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (state.Result, error)
}

// Local is this server's replica of the state.
type Local interface {
	View(ctx context.Context, o mvcc.ReadOptions) (*state.View, mvcc.Meta, error)
	Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (state.Result, error)
}

// Leader executes the commands of leader tasks.
type Leader interface {
	Apply(ctx context.Context, cmd any) error
}

// Config configures the components of this package.
type Config struct {
	// Scope holds this datacenter's name and default policy.
	acl.Scope
	// Primary names the primary datacenter.
	Primary string
	// ReplicateTokens, DownPolicy and TokenTTL are the settings acl.enable_token_replication,
	// acl.down_policy and acl.token_ttl.
	ReplicateTokens bool
	DownPolicy      string
	TokenTTL        time.Duration
	// Tokens provides the current replication token.
	Tokens interface{ Replication() string }

	Remote  Remote
	Local   Local
	Leader  Leader
	Machine *state.Machine
	// Enforcer authorizes requests in this datacenter, and provides the wall-clock time.
	Enforcer *enforce.Enforcer
	// Caches is the memory that the agent's caches share.
	Caches *cache.Pool
	Logger *slog.Logger
}

// Independent reports whether a datacenter has initialized its own ACLs and never replicated
// any. It then behaves like a primary, whatever its configuration says.
func Independent(t *acl.Table) bool { return t.Begun() && t.Source().Cluster == "" }

// resolvesRemotely reports whether global tokens are resolved and read at the primary.
func (c *Config) resolvesRemotely(t *acl.Table) bool {
	if c.ReplicateTokens && t.Source().Tokens {
		return false
	}
	return !Independent(t)
}

// resolve asks the primary which permissions a token has in this datacenter. The token is the one
// with the given accessor ID, or o.Token if accessor is empty.
func (c *Config) resolve(ctx context.Context, o mvcc.ReadOptions, accessor string) (*acl.Resolved, mvcc.Meta, error) {
	o.Datacenter = c.Primary
	value, meta, err := c.Remote.Read(ctx, o, &acl.ResolveQuery{Datacenter: c.Datacenter, Accessor: accessor})
	if err != nil {
		return nil, meta, err
	}
	resolved := value.(*acl.Resolved)
	if resolved.Granted == nil || resolved.Cluster == "" {
		return nil, meta, c.primaryDisabled()
	}
	return resolved, meta, nil
}

func (c *Config) primaryDisabled() error {
	return invalid("the primary datacenter %q has not initialized its ACLs: set acl.enabled on its servers", c.Primary)
}

// unavailable reports whether an error means that the primary is down.
func unavailable(err error) bool {
	switch mvcc.CodeOf(err) {
	case mvcc.NoPath, mvcc.Unreachable, mvcc.NoLeader, mvcc.NotReady, mvcc.ShuttingDown:
		return true
	}
	return false
}

// remoteError rewrites an error that means that the primary is unavailable, and returns other
// errors unchanged. The new error names the primary, and has a code that keeps client agents from
// blaming this server.
func (c *Config) remoteError(err error) error {
	if !unavailable(err) {
		return err
	}
	return &mvcc.Error{Code: mvcc.Unreachable, Text: fmt.Sprintf("the primary datacenter %q is unavailable: %v", c.Primary, err)}
}

func invalid(format string, args ...any) error {
	return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(format, args...)}
}

package agent

import (
	"context"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/muster-sd/muster/agent/access"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/datadir"
	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/internal/store"
	"github.com/muster-sd/muster/agent/issuers"
	"github.com/muster-sd/muster/agent/leader"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/rights"
	"github.com/muster-sd/muster/agent/tokens"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/mvcc"
)

// accessControl is what an agent has that controls access. Its tokens are nil on one that does
// not, and its rights on a client agent, too.
type accessControl struct {
	config *config.Config
	tokens *tokens.Tokens
	rights *rights.Rights
	folder string // of the agent's data; empty if it keeps none
	now    func() time.Time
	logger *slog.Logger
}

// openAccess reads the agent's own tokens, if access is controlled. It calls changed after each
// change of them. Without a data directory dir is nil.
func openAccess(c *config.Config, dir *datadir.Dir, now func() time.Time, changed func(), log *slog.Logger) (*accessControl, error) {
	a := &accessControl{config: c, now: now, logger: log}
	if !c.ACL.Enabled {
		return a, nil
	}
	cfg := tokens.Config{Configured: c.ACL.Tokens, Changed: changed, Logger: log}
	if dir != nil {
		a.folder = dir.Path()
	}
	if c.ACL.PersistTokens {
		cfg.Folder = a.folder
	}
	var err error
	if a.tokens, err = tokens.New(cfg); err != nil || !c.Server {
		return a, err
	}
	a.rights = rights.New(rights.Config{
		Scope: acl.Scope{Datacenter: c.Datacenter, Open: c.ACL.Open}, ListKeys: c.ACL.ListKeys, Now: now, Ask: issuers.New().Ask,
	})
	return a, nil
}

// guard has a server decide on what is read and changed. Tests may bring rights of their own.
func (a *accessControl) guard(c replica.Config) replica.Config {
	if a.rights == nil {
		return c
	}
	if c.Rights == nil {
		c.Rights = a.rights
	}
	if a.folder != "" {
		c.Reset = access.ResetFile{Path: filepath.Join(a.folder, access.ResetFileName), Logger: a.logger}
	}
	return c
}

// forHTTP enables ACLs in the HTTP API.
func (a *accessControl) forHTTP(d *api.Deps, s *store.Store) {
	if a.tokens == nil {
		return // a nil pointer in an interface would not be nil
	}
	d.Access, d.Tokens = s.Access(), a.tokens
	d.Config.ACLDownPolicy, d.Config.ACLDefaultPolicy = a.config.ACL.DownPolicy, "deny"
	if a.config.ACL.Open {
		d.Config.ACLDefaultPolicy = "allow"
	}
}

// forLocal returns the agent's own tokens for what is registered at it.
func (a *accessControl) forLocal() local.Tokens {
	if a.tokens == nil {
		return nil
	}
	return a.tokens
}

// agentToken returns the token for what the agent does by itself, or nothing if access is not
// controlled.
func (a *accessControl) agentToken() string {
	if a.tokens == nil {
		return ""
	}
	return a.tokens.Agent()
}

// forDNS returns a Reader that asks with the token for DNS.
func (a *accessControl) forDNS(from forward.Reader) forward.Reader {
	if a.tokens == nil {
		return from
	}
	return withToken{from, a.tokens.DNS}
}

// forLeader returns what the leader needs to look after tokens, nil if access is not
// controlled. Running returns the configuration that counts now.
func (a *accessControl) forLeader(running func() *config.Config) *leader.Access {
	if a.rights == nil {
		return nil
	}
	return &leader.Access{
		Management: func() string { return running().ACL.InitialManagement },
		Agents:     func() map[string]string { return running().ACL.InitialAgents },
		Datacenter: a.config.Datacenter,
		NewID:      func() string { return datadir.NewUUID().String() },
	}
}

// withToken is a Reader that asks with a token of the agent's own.
type withToken struct {
	from  forward.Reader
	token func() string
}

// Read asks with the token that is set now.
func (w withToken) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	o.Token = w.token()
	return w.from.Read(ctx, o, q)
}

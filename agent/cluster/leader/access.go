package leader

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
	"uuid"

	"github.com/muster-sd/muster/agent/auth/secondary"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/backoff"
)

// Settings reads the agent's configuration, as of the last reload.
type Settings interface {
	// InitialSecrets returns the configured secrets of the initial tokens. Each can be empty. agents
	// is keyed by node name.
	InitialSecrets() (management, join string, agents map[string]string)
}

// Access holds the dependencies of the leader's ACL tasks.
type Access struct {
	Settings   Settings
	Datacenter string
	// Replicator copies ACLs from the primary datacenter. It is nil except in a secondary datacenter.
	Replicator *secondary.Replicator
}

// ownsTokens reports whether this datacenter creates and expires global tokens.
func (d *Deps) ownsTokens() bool {
	return d.Access.Replicator == nil || secondary.Independent(d.Machine.View().ACL)
}

const (
	// installRetry is the delay before retrying to create the built-in policies and tokens. It is
	// short, because no client has a valid token until that succeeds.
	installRetry = time.Second
	// expiryInterval is how often the leader deletes expired tokens. A token is rejected from the
	// moment it expires, so the deletion is only cleanup.
	expiryInterval = 30 * time.Second
)

// manageTokens creates the built-in policies and tokens, and then periodically deletes expired
// tokens and warns about servers that do not enforce ACLs. In a secondary datacenter, it also runs
// ACL replication.
func (d *Deps) manageTokens(ctx context.Context) {
	if d.Access == nil {
		return
	}
	if d.Access.Replicator != nil {
		var replication sync.WaitGroup
		defer replication.Wait()
		replication.Go(func() { d.Access.Replicator.Run(ctx) })
	}
	d.installTokens(ctx)
	tick := time.NewTicker(expiryInterval)
	defer tick.Stop()
	for logged := ""; ; {
		if open := d.openServers(); open != logged {
			if logged = open; open != "" {
				d.Logger.Warn(phraseOpen, "servers", open)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now := d.Clock.Now().UnixNano()
		if !d.ownsTokens() || !d.Machine.View().ACL.ExpiresBefore(now) {
			continue
		}
		if err := d.Apply(ctx, &acl.DeleteExpired{At: now}); err != nil && ctx.Err() == nil {
			d.Logger.Warn("cannot delete expired ACL tokens", "error", err)
		}
	}
}

// phraseOpen is the warning about servers on which ACLs are disabled, although the leader has them
// enabled.
const phraseOpen = "Servers without acl.enabled do not enforce ACLs: set it on all servers"

// openServers returns the names of the live servers on which ACLs are disabled, separated by
// spaces.
func (d *Deps) openServers() string {
	var open []string
	for _, m := range d.Pool.Members() {
		if m.IsServer() && m.Status == gossip.Alive && m.Tags["acls"] != "1" {
			open = append(open, m.Name)
		}
	}
	slices.Sort(open)
	return strings.Join(open, " ")
}

// agentTokens builds the initial agent tokens from their secrets, which are keyed by node name.
func (d *Deps) agentTokens(secrets map[string]string, now int64) []acl.Token {
	var tokens []acl.Token
	for _, node := range slices.Sorted(maps.Keys(secrets)) {
		tokens = append(tokens, acl.Token{
			Accessor: uuid.NewV4().String(), Secret: acl.Secret(secrets[node]), Description: "Agent on " + node, CreatedAt: now,
			Grants: acl.Grants{NodeIdentities: []acl.NodeIdentity{{Node: node, Datacenter: d.Access.Datacenter}}},
		})
	}
	return tokens
}

// installTokens creates the built-in policies and tokens that are missing. It retries until that
// succeeds, which during an upgrade requires that all servers support the command.
func (d *Deps) installTokens(ctx context.Context) {
	logged := ""
	for d.ownsTokens() {
		now := d.Clock.Now().UnixNano()
		first := !d.Machine.View().ACL.Begun()
		secret, join, agents := d.Access.Settings.InitialSecrets()
		var management *acl.Token
		// "muster setup join" leaves the management token's secret in the configuration for good. If
		// each leader created that token, an election would bring it back after its deletion.
		if secret != "" && (first || join == "") {
			token := acl.ManagementToken(uuid.NewV4().String(), acl.Secret(secret), "Initial Management Token", now)
			management = &token
		}
		install := acl.NewInstall(now, management)
		if first { // a token that is missing later was deleted
			install.Tokens = append(install.Tokens, d.agentTokens(agents, now)...)
		}
		if first && join != "" {
			policy, token := acl.NewJoinToken(uuid.NewV4().String(), uuid.NewV4().String(), acl.Secret(join), now)
			install.Policies, install.Tokens = append(install.Policies, policy), append(install.Tokens, token)
		}
		if !d.Machine.View().ACL.Lacks(install) {
			return
		}
		err := d.Apply(ctx, install)
		if err == nil {
			return
		}
		if text := err.Error(); text != logged && ctx.Err() == nil {
			d.Logger.Warn("cannot initialize ACLs, will retry", "error", err)
			logged = text
		}
		if !backoff.Sleep(ctx, installRetry) {
			return
		}
	}
}

package leader

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/catalog/acl"
)

// Access is what the leader needs to look after tokens.
type Access struct {
	// Management returns the configured secret of the first token, or nothing.
	Management func() string
	// Agents returns the configured secrets of the first agents' tokens, by the names of
	// their nodes.
	Agents     func() map[string]string
	Datacenter string
	// NewID returns a random UUID.
	NewID func() string

	// Replicate and Independent are set in a secondary datacenter. Replicate copies ACLs from the
	// primary until ctx is done. Independent reports whether the datacenter still has its own.
	Replicate   func(ctx context.Context)
	Independent func(*acl.Table) bool
}

// ownsTokens reports whether this datacenter creates and expires global tokens.
func (d *Deps) ownsTokens() bool {
	return d.Access.Independent == nil || d.Access.Independent(d.View().ACL)
}

const (
	// installRetry is how soon it is tried again to write what always exists: nobody has a
	// token before that.
	installRetry = time.Second
	// expiryInterval is between two looks for tokens that have expired. They are invalid
	// before.
	expiryInterval = 30 * time.Second
)

// manageTokens writes the policies and tokens that always exist, and removes tokens that have
// expired.
func (d *Deps) manageTokens(ctx context.Context) {
	if d.Access == nil {
		return
	}
	if d.Access.Replicate != nil {
		var replication sync.WaitGroup
		defer replication.Wait()
		replication.Go(func() { d.Access.Replicate(ctx) })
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
		now := d.Now().UnixNano()
		if !d.ownsTokens() || !d.View().ACL.ExpiresBefore(now) {
			continue
		}
		if err := d.Apply(ctx, &acl.DeleteExpired{At: now}); err != nil && ctx.Err() == nil {
			d.Logger.Warn("cannot delete expired ACL tokens", "error", err)
		}
	}
}

// phraseOpen is told of servers that were configured otherwise than the leader.
const phraseOpen = "Servers without acl.enabled do not enforce ACLs: set it on all servers"

// openServers names the servers that do not control access.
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

// agentTokens returns the tokens that the first agents of the cluster were started with.
func (d *Deps) agentTokens(now int64) []acl.Token {
	var tokens []acl.Token
	secrets := d.Access.Agents()
	for _, node := range slices.Sorted(maps.Keys(secrets)) {
		tokens = append(tokens, acl.Token{
			Accessor: d.Access.NewID(), Secret: acl.Secret(secrets[node]), Description: "Agent on " + node, CreatedAt: now,
			Grants: acl.Grants{NodeIdentities: []acl.NodeIdentity{{Node: node, Datacenter: d.Access.Datacenter}}},
		})
	}
	return tokens
}

// installTokens tries until all servers can apply it.
func (d *Deps) installTokens(ctx context.Context) {
	logged := ""
	for d.ownsTokens() {
		now := d.Now().UnixNano()
		var management *acl.Token
		if secret := d.Access.Management(); secret != "" {
			token := acl.ManagementToken(d.Access.NewID(), acl.Secret(secret), "Initial Management Token", now)
			management = &token
		}
		install := acl.NewInstall(now, management)
		if !d.View().ACL.Begun() { // later on, one that is missing was deleted
			install.Tokens = append(install.Tokens, d.agentTokens(now)...)
		}
		if !d.View().ACL.Lacks(install) {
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
		select {
		case <-ctx.Done():
			return
		case <-time.After(installRetry):
		}
	}
}

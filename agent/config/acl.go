package config

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/incident"
	"github.com/muster-sd/muster/catalog/acl"
)

// ACL are the settings of access control.
type ACL struct {
	Enabled bool
	// Open is whether the default policy is "allow".
	Open bool
	// DownPolicy is "allow", "deny", "extend-cache" or "async-cache".
	DownPolicy string
	TokenTTL   time.Duration
	// ListKeys is whether a list of keys needs the permission key:list for its prefix.
	ListKeys bool
	// ReplicateTokens is whether a secondary datacenter stores global tokens.
	ReplicateTokens bool
	// PersistTokens is whether the agent's tokens that are set over HTTP are kept.
	PersistTokens bool
	// InitialManagement is the secret of the first token, or empty.
	InitialManagement string
	// InitialAgents are the secrets of the first agents' tokens, by the names of their nodes.
	InitialAgents map[string]string
	// Tokens are the agent's own, by the names of their keys. They are secrets.
	Tokens map[string]string
}

// ownTokens are the names of the keys of the agent's own tokens.
var ownTokens = []string{"default", "agent", "agent_recovery", "replication", "config_file_service_registration", "dns"}

// acl reads the settings of access control.
func (r *resolver) acl() {
	c := &r.out.ACL
	*c = ACL{
		Enabled:           r.yes("acl.enabled"),
		Open:              r.text("acl.default_policy") != "deny",
		DownPolicy:        r.text("acl.down_policy"),
		TokenTTL:          r.duration("acl.token_ttl"),
		ListKeys:          r.yes("acl.enable_key_list_policy"),
		ReplicateTokens:   r.yes("acl.enable_token_replication"),
		PersistTokens:     r.yes("acl.enable_token_persistence"),
		InitialManagement: r.token("initial_management"),
		InitialAgents:     r.initialAgents(),
		Tokens:            map[string]string{},
	}
	for _, name := range ownTokens {
		if secret := r.token(name); secret != "" {
			c.Tokens[name] = secret
		}
	}
	if !c.Enabled && !c.Open {
		r.noteAs(incident.ConfigIgnored, "acl.default_policy", " = \"deny\" has no effect without acl.enabled = true: all requests are allowed")
	}
	if c.InitialManagement != "" && !acl.IsUUID(c.InitialManagement) {
		r.note("acl.tokens.initial_management", " is not a UUID and may be easier to guess")
	}
	if c.Enabled && r.out.PrimaryDatacenter != r.out.Datacenter {
		const ignored = " has no effect in a secondary datacenter that gets its tokens from the primary datacenter %q"
		if c.InitialManagement != "" {
			r.noteAs(incident.ConfigIgnored, "acl.tokens.initial_management", ignored, r.out.PrimaryDatacenter)
		}
		if len(c.InitialAgents) > 0 {
			r.noteAs(incident.ConfigIgnored, "acl.tokens.initial_agents", ignored, r.out.PrimaryDatacenter)
		}
	}
	if c.PersistTokens && r.out.DataDir == "" {
		r.noteAs(incident.ConfigIgnored, "acl.enable_token_persistence", " = true has no effect without data_dir")
	}
}

// initialAgents returns the secrets of the first agents' tokens.
func (r *resolver) initialAgents() map[string]string {
	const path = "acl.tokens.initial_agents"
	secrets := r.pairs(path)
	for _, node := range slices.Sorted(maps.Keys(secrets)) {
		if !acl.IsUUID(secrets[node]) {
			r.fail(path, ".%s is not a lowercase UUID", shorten(node))
		}
		if node == "" || node != strings.ToLower(node) {
			r.fail(path, ": cannot create a token for the node %q: its name must be in lower case", shorten(node))
		}
	}
	return secrets
}

// token returns a secret of acl.tokens.
func (r *resolver) token(name string) string {
	path := "acl.tokens." + name
	secret := r.text(path)
	if len(secret) > MaxToken {
		r.fail(path, " has %d bytes, exceeding the %d-byte limit", len(secret), MaxToken)
	}
	if strings.TrimSpace(secret) != secret {
		r.note(path, " has leading or trailing whitespace, which is treated as part of the secret")
	}
	return secret
}

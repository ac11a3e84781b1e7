package config

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/incident"
)

// ACL holds the settings of the acl block.
type ACL struct {
	Enabled bool
	// Open is true if the default policy is "allow".
	Open bool
	// DownPolicy is "allow", "deny", "extend-cache" or "async-cache".
	DownPolicy string
	TokenTTL   time.Duration
	// ListKeys is true if listing KV keys requires the key:list permission on their prefix.
	ListKeys bool
	// ReplicateTokens is true if a secondary datacenter stores copies of the global tokens.
	ReplicateTokens bool
	// PersistTokens is true if agent tokens that are set through the HTTP API are saved in the data
	// directory.
	PersistTokens bool
	// InitialManagement is the secret of the management token that the leader creates, or empty.
	InitialManagement string
	// InitialJoin is the secret of the join token that the first leader creates, or empty.
	InitialJoin string
	// InitialAgents maps node names to the secrets of the agent tokens that the first leader
	// creates.
	InitialAgents map[string]string
	// Tokens holds the secrets of the tokens that the agent itself uses. The map keys are the names
	// in the acl.tokens block, such as "default".
	Tokens map[string]string
}

// ownTokens lists the keys in the acl.tokens block that hold tokens which the agent itself uses.
var ownTokens = []string{"default", "agent", "agent_recovery", "replication", "config_file_service_registration", "dns"}

// acl resolves and validates the ACL settings.
func (r *resolver) acl() {
	c := &r.out.ACL
	*c = ACL{
		Enabled:           r.boolean("acl.enabled"),
		Open:              r.text("acl.default_policy") != "deny",
		DownPolicy:        r.text("acl.down_policy"),
		TokenTTL:          r.duration("acl.token_ttl"),
		ListKeys:          r.boolean("acl.enable_key_list_policy"),
		ReplicateTokens:   r.boolean("acl.enable_token_replication"),
		PersistTokens:     r.boolean("acl.enable_token_persistence"),
		InitialManagement: r.token("initial_management"),
		InitialJoin:       r.token("initial_join"),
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
	switch {
	case c.InitialJoin == "":
	case !acl.IsUUID(c.InitialJoin):
		r.fail("acl.tokens.initial_join", " is not a lowercase UUID")
	case c.InitialJoin == c.InitialManagement:
		r.fail("acl.tokens.initial_join", " must differ from acl.tokens.initial_management")
	}
	if c.Enabled && r.out.PrimaryDatacenter != r.out.Datacenter {
		const ignored = " has no effect in a secondary datacenter that gets its tokens from the primary datacenter %q"
		if c.InitialManagement != "" && c.InitialJoin == "" { // "muster setup join" sets both keys in every datacenter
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

// initialAgents validates acl.tokens.initial_agents, and returns its token secrets by node name.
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

// token validates and returns the secret in acl.tokens.NAME.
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

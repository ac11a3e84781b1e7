package config

// accessPolicies lists the valid values of acl.default_policy, and downPolicies lists the valid
// values of acl.down_policy.
var (
	accessPolicies = []string{"allow", "deny"}
	downPolicies   = []string{"allow", "deny", "extend-cache", "async-cache"}
)

// aclKeys holds the configuration keys for ACLs.
var aclKeys = []Key{
	{Path: "acl", Type: Object},
	{Path: "acl.enabled", Type: Bool, Usage: "enable ACLs"},
	{Path: "acl.default_policy", Type: String, OneOf: accessPolicies, Usage: "whether servers allow or deny requests that match no ACL rule"},
	{Path: "acl.down_policy", Type: String, OneOf: downPolicies, Usage: "how requests are authorized while their tokens cannot be verified. That happens when a client agent cannot reach a server, or when a secondary datacenter without token replication cannot reach the primary. `allow` allows all requests, `deny` denies them all, and `extend-cache` and `async-cache` use cached permissions"},
	{Path: "acl.token_ttl", Type: Duration, Usage: "how long a client agent keeps using a token's cached permissions while no server is reachable. After that time, `acl.down_policy` applies. In a secondary datacenter without token replication, this is also how long a token from the primary is cached"},
	{Path: "acl.policy_ttl", Type: Duration, Support: Ignored},
	{Path: "acl.role_ttl", Type: Duration, Support: Ignored},
	{Path: "acl.enable_key_list_policy", Type: Bool, Usage: "require `list` permission on a prefix to list its keys"},
	{Path: "acl.enable_token_replication", Type: Bool, Usage: "in a secondary datacenter, keep a copy of the global tokens, so that they work while the primary is down. A secondary datacenter also needs this setting to use local tokens and auth methods"},
	{Path: "acl.enable_token_persistence", Type: Bool, Usage: "save agent tokens that are set through the API to `acl-tokens.json` in the data directory"},
	{Path: "acl.msp_disable_bootstrap", Type: Bool, Support: Enterprise},
	{Path: "acl.tokens", Type: Object},
	{Path: "acl.tokens.initial_management", Type: String, Secret: true, Reloadable: true, Usage: "secret of a management token that each new leader creates if it is missing. With `acl.tokens.initial_join`, only the cluster's first leader creates it"},
	{Path: "acl.tokens.initial_join", Type: String, Secret: true, Reloadable: true, Usage: "secret of the join token that the cluster's first leader creates, with the policy `join`. `muster setup join` sets this key"},
	{Path: "acl.tokens.initial_agents", Type: StringMap, Secret: true, Usage: "map from node names to the secrets of their agent tokens. For each entry, the cluster's first leader creates a token with that secret and that node's identity"},
	{Path: "acl.tokens.default", Type: String, Secret: true, Reloadable: true, Usage: "token for requests that do not supply one"},
	{Path: "acl.tokens.agent", Type: String, Secret: true, Reloadable: true, Usage: "token for the agent's internal operations; defaults to `acl.tokens.default`"},
	{Path: "acl.tokens.agent_recovery", Type: String, Secret: true, Reloadable: true, Usage: "secret that grants access to this agent even when no server is reachable"},
	{Path: "acl.tokens.replication", Type: String, Secret: true, Reloadable: true, Usage: "token with which the servers of a secondary datacenter read ACLs from the primary; needs `acl:write` to replicate tokens"},
	{Path: "acl.tokens.config_file_service_registration", Type: String, Secret: true, Reloadable: true, Usage: "token for registering the services and checks in configuration files, if their definitions have no token of their own; defaults to `acl.tokens.default`"},
	{Path: "acl.tokens.dns", Type: String, Secret: true, Reloadable: true, Usage: "token for DNS queries; defaults to `acl.tokens.default`"},
	{Path: "acl.tokens.managed_service_provider", Type: Any, Support: Enterprise},
	{Path: "acl.tokens.master", Type: String, Secret: true, New: "acl.tokens.initial_management", Reloadable: true},
	{Path: "acl.tokens.agent_master", Type: String, Secret: true, New: "acl.tokens.agent_recovery", Reloadable: true},
	{Path: "acl_datacenter", Type: String, New: "primary_datacenter"},
	{Path: "acl_default_policy", Type: String, OneOf: accessPolicies, New: "acl.default_policy"},
	{Path: "acl_down_policy", Type: String, OneOf: downPolicies, New: "acl.down_policy"},
	{Path: "acl_ttl", Type: Duration, New: "acl.token_ttl"},
	{Path: "acl_enable_key_list_policy", Type: Bool, New: "acl.enable_key_list_policy"},
	{Path: "acl_master_token", Type: String, Secret: true, New: "acl.tokens.initial_management"},
	{Path: "acl_agent_master_token", Type: String, Secret: true, New: "acl.tokens.agent_recovery"},
	{Path: "acl_agent_token", Type: String, Secret: true, New: "acl.tokens.agent"},
	{Path: "acl_token", Type: String, Secret: true, New: "acl.tokens.default"},
	{Path: "acl_replication_token", Type: String, Secret: true, New: "acl.tokens.replication"},
	{Path: "enable_acl_replication", Type: Bool, New: "acl.enable_token_replication"},
	{Path: "acl_enforce_version_8", Type: Any, Support: Later, Note: "the setting is obsolete"},
}

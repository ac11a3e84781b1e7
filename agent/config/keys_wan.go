package config

var wanKeys = []Key{
	{Path: "retry_join_wan", Type: Strings, Flag: "retry-join-wan", Usage: "`address` of a server to join in another datacenter, with retries; may be repeated"},
	{Path: "retry_interval_wan", Type: Duration, Flag: "retry-interval-wan", Usage: "`duration` between WAN join attempts"},
	{Path: "retry_max_wan", Type: Int, Range: natural, Flag: "retry-max-wan", Usage: "maximum `number` of WAN join attempts; 0 means unlimited"},
	{Path: "reconnect_timeout_wan", Type: Duration, Usage: "how long to keep reconnecting to a failed server before removing it from the WAN pool"},
	{Path: "serf_wan", Type: String, Flag: "serf-wan-bind", Usage: "`address` to bind for WAN gossip"},
	{Path: "serf_wan_allowed_cidrs", Type: Strings, Flag: "serf-wan-allowed-cidrs", Usage: "`CIDR` block from which WAN gossip is accepted; may be repeated"},
	{Path: "gossip_wan", Type: Object},
	{Path: "gossip_wan.gossip_interval", Type: Duration, Usage: "interval between WAN gossip rounds"},
	{Path: "gossip_wan.gossip_nodes", Type: Int, Usage: "number of servers contacted in each WAN gossip round"},
	{Path: "gossip_wan.probe_interval", Type: Duration, Usage: "interval between WAN failure detection probes"},
	{Path: "gossip_wan.probe_timeout", Type: Duration, Usage: "timeout of a WAN probe"},
	{Path: "gossip_wan.suspicion_mult", Type: Int, Usage: "like `gossip_lan.suspicion_mult`, for the WAN pool"},
	{Path: "gossip_wan.retransmit_mult", Type: Int, Usage: "like `gossip_lan.retransmit_mult`, for the WAN pool"},
}

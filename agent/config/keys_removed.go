package config

// removedKeys lists keys that only old versions of Consul had. Like Consul 1.21.4, Muster rejects
// files that contain them. Listing them lets the error name the real replacement; the usual
// suggestion of the most similar key would often be wrong.
var removedKeys = []Key{
	{Path: "ports.rpc", Support: Removed, Gone: "1.0", New: "ports.http"},
	{Path: "addresses.rpc", Support: Removed, Gone: "1.0", New: "addresses.http"},
	{Path: "advertise_addrs", Support: Removed, Gone: "1.0", New: "advertise_addr"},
	{Path: "recursor", Support: Removed, Gone: "1.0", New: "recursors"},
	{Path: "retry_join_ec2", Support: Removed, Gone: "1.0", New: "retry_join"},
	{Path: "retry_join_gce", Support: Removed, Gone: "1.0", New: "retry_join"},
	{Path: "retry_join_azure", Support: Removed, Gone: "1.0", New: "retry_join"},
	{Path: "http_api_response_headers", Support: Removed, Gone: "1.0", New: "http_config.response_headers"},
	{Path: "dogstatsd_addr", Support: Removed, Gone: "1.0", New: "telemetry.dogstatsd_addr"},
	{Path: "dogstatsd_tags", Support: Removed, Gone: "1.0", New: "telemetry.dogstatsd_tags"},
	{Path: "statsd_addr", Support: Removed, Gone: "1.0", New: "telemetry.statsd_address"},
	{Path: "statsite_addr", Support: Removed, Gone: "1.0", New: "telemetry.statsite_address"},
	{Path: "statsite_prefix", Support: Removed, Gone: "1.0", New: "telemetry.metrics_prefix"},
	{Path: "telemetry.statsite_prefix", Support: Removed, Gone: "1.0", New: "telemetry.metrics_prefix"},
	{Path: "telemetry.statsd_addr", Support: Removed, Gone: "1.0", New: "telemetry.statsd_address"},
	{Path: "atlas_infrastructure", Support: Removed, Gone: "1.0"},
	{Path: "atlas_token", Support: Removed, Gone: "1.0"},
	{Path: "atlas_acl_token", Support: Removed, Gone: "1.0"},
	{Path: "atlas_join", Support: Removed, Gone: "1.0"},
	{Path: "atlas_endpoint", Support: Removed, Gone: "1.0"},
	{Path: "reap", Support: Removed, Gone: "0.7.1"},
	{Path: "check.script", Support: Removed, Gone: "1.1", New: "check.args"},
}

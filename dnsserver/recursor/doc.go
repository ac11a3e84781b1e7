// Package recursor forwards queries for names outside the agent's zones to upstream DNS
// servers, and caches the answers.
//
//	Client.Ask -> cache -> flight (shared by identical queries) -> exchange with a server
//
// A failing server keeps its place in the order, because the servers can have different views: a
// public fallback denies the names that a company's server knows. An expired answer is served only
// if it cannot be refreshed (RFC 8767).
package recursor

// Package recursor forwards queries for names outside the agent's zones to upstream DNS
// servers, and caches the answers.
//
//	Client.Ask -> cache -> flight (shared by identical queries) -> exchange with a server
//
// The servers are always asked in their configured order, because they can have different views: a
// public fallback denies the names that a company's server knows. An expired answer is served only
// if it cannot be refreshed (RFC 8767).
package recursor

// Package recursor forwards queries for names outside the agent's zones to upstream DNS
// servers, and caches the answers.
//
//	Client.Ask -> cache -> flight (shared by identical queries) -> exchange with a server
//
// An unresponsive server moves to the end of the list and is retried periodically, in
// parallel with the others. An expired answer is served only if it cannot be refreshed
// (RFC 8767).
package recursor

// Package consumers implements "muster consumers". Each agent records in memory which clients (the
// consumers) look up each service. A server collects those records from the agents, either to list
// the consumers, or to wait until they all have the service's current instances. DESIGN.md explains
// the rules.
//
// The package uses these terms:
//
//   - A list request shows the consumers once. A wait request blocks until no consumer has an
//     outdated list of instances, and is then confirmed.
//   - A survey is the work of one server for one such request.
//   - The target is the version of the instance list that clients must have. A client with an older
//     version is behind.
package consumers

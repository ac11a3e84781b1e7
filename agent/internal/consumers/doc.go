// Package consumers implements "muster consumers". Each agent records in memory which clients (the
// consumers) look up each service. A server collects those records from the agents, either to list
// the consumers, or to wait until they all have the service's current instances. DESIGN.md explains
// the rules.
package consumers

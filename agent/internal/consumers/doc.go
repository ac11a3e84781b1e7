// Package consumers records the clients of each service in an agent's memory, collects those records from all
// agents, and waits until the clients have the current instances. DESIGN.md has the rules.
package consumers

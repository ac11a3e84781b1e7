// Package gossip maintains the member list of a datacenter. It builds on memberlist and
// adds graceful leaves, fast crash detection, user events, key rotation and network
// coordinates. DESIGN.md describes the invariants.
package gossip

// Package gossip maintains the member list of a datacenter. It builds on memberlist and adds
// graceful leaves, fast crash detection, user events, key rotation and network coordinates.
// DESIGN.md describes the invariants.
//
// An incarnation is one run of an agent, and is identified by a random number. It is unrelated to
// memberlist's own incarnation number. A state exchange is memberlist's push/pull: two members swap
// their whole member lists over TCP.
package gossip

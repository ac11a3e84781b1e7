// Package rpc multiplexes an agent's server port between Raft and RPC. It also
// implements the RPCs from agents to servers: [Client.Apply] and [Client.Query] on one
// side, and a [Handler] on the other.
//
// Every connection starts with a handshake, in which the dialer sends a hello and waits
// for the response:
//
//	hello     [protocol 1][form 1][cluster ID 16][length 1][target's node ID]
//	response  [status 1]                                       when accepted
//	          [status 1][cluster ID 16][length 1][node ID]     when refused
//
// With TLS, this exchange follows the TLS handshake. In a second form, the hello and the acceptance
// are each followed by a proof of the gossip key, of 32 bytes.
//
// A connection to the wrong server or cluster therefore fails with an error that names
// both sides. An all-zero cluster ID means unknown, and matches any cluster.
package rpc

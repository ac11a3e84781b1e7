// Package consensus runs a Raft node: bootstrap, command submission, membership and
// leadership.
//
// The state machine interprets commands, and a [Stream] connects servers. A server's ID
// is also its address in the Raft configuration; the stream resolves it on every dial.
package consensus

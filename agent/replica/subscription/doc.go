// Package subscription defines the messages with which a client agent follows query results over one
// RPC, and the differences between two results. Package forward has the client, and package replica the
// server. DESIGN.md describes both.
package subscription

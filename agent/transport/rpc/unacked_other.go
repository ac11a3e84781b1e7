//go:build !linux

package rpc

import "net"

// unacked returns zero, because the number of unacknowledged bytes is not available on this system.
// All written data therefore counts as delivered.
func unacked(net.Conn) int { return 0 }

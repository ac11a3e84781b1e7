//go:build !linux

package systemd

import (
	"os"
	"syscall"
)

// TakeSockets returns no sockets on a system without systemd.
func TakeSockets() (stored, activated []*os.File) { return nil, nil }

// store does nothing on a system without systemd.
func (*Manager) store([]syscall.Conn) {}

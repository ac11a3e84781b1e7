//go:build !linux

package portwatch

import (
	"errors"
	"net/netip"
	"time"
)

var errNotLinux = errors.New("only Linux is supported")

// AppendListeners implements [Host]. It always fails on this system.
func (*Kernel) AppendListeners([]Socket) ([]Socket, error) { return nil, errNotLinux }

// ContainerSubnets implements [Network]. This system has none.
func (*Kernel) ContainerSubnets() ([]netip.Prefix, error) { return nil, nil }

// CanProbe implements [Network]. It always fails on this system.
func (*Kernel) CanProbe() error { return errNotLinux }

// Probe implements [Network]. It sends nothing on this system.
func (*Kernel) Probe([]Probe, time.Duration) {}

//go:build unix

package e2e

import (
	"syscall"
	"testing"
)

// ownProcessGroup returns the attributes that start a command in a new process group.
func ownProcessGroup(*testing.T) *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// metricsSignal returns the signal on which an agent prints its metrics.
func metricsSignal(*testing.T) syscall.Signal { return syscall.SIGUSR1 }

// sendSignal signals a process, or a process group if pid is negative.
func sendSignal(_ *testing.T, pid int, signal syscall.Signal) error { return syscall.Kill(pid, signal) }

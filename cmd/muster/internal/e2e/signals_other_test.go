//go:build !unix

package e2e

import (
	"syscall"
	"testing"
)

func ownProcessGroup(t *testing.T) *syscall.SysProcAttr {
	t.Skip("requires Unix for process groups")
	return nil
}

func metricsSignal(t *testing.T) syscall.Signal {
	t.Skip("requires Unix for SIGUSR1")
	return 0
}

func sendSignal(t *testing.T, _ int, _ syscall.Signal) error {
	t.Skip("requires Unix for signals")
	return nil
}

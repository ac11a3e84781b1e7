//go:build !linux && !darwin && !freebsd

package storage

import "errors"

// DiskSpace is not supported on this system, so a full disk is only detected when a
// write fails.
func DiskSpace(string) (Space, error) { return Space{}, errors.ErrUnsupported }

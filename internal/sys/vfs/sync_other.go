//go:build !linux

package vfs

import "os"

// syncData flushes a file to disk.
func syncData(file *os.File) error { return file.Sync() }

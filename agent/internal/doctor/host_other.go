//go:build !linux

package doctor

// Only Linux is examined for permissions, free space and file descriptors.

func mayWrite(string) error                { return nil }
func diskSpace(string) (free, total int64) { return 0, 0 }
func openFiles() (open, limit int64)       { return 0, 0 }
func inMemory(string) bool                 { return false }

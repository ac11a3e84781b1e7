//go:build !linux

package doctor

// The doctor examines permissions, free space and file descriptors only on Linux. On other systems,
// these stubs report no problem.

func mayWrite(string) error                { return nil }
func diskSpace(string) (free, total int64) { return 0, 0 }
func openFiles() (open, limit int64)       { return 0, 0 }
func inMemory(string) bool                 { return false }

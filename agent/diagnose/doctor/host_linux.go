package doctor

import (
	"errors"
	"math"
	"os"
	"syscall"
)

// mayWrite returns the error that creating a file in a directory would cause, except for lack of space.
func mayWrite(dir string) error {
	const writeAndSearch = 0o3
	if err := syscall.Access(dir, writeAndSearch); err != nil {
		return &os.PathError{Op: "access", Path: dir, Err: err}
	}
	return nil
}

// diskSpace returns the free and total bytes of the file system that contains path. Both are zero
// if they cannot be read.
func diskSpace(path string) (free, total int64) {
	var s syscall.Statfs_t
	if syscall.Statfs(path, &s) != nil {
		return 0, 0
	}
	return int64(s.Bavail) * int64(s.Bsize), int64(s.Blocks) * int64(s.Bsize)
}

// openFiles returns the number of file descriptors that this process has open, and its limit. Both
// are zero if the limit cannot be read.
func openFiles() (open, limit int64) {
	var r syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &r) != nil {
		return 0, 0
	}
	limit = int64(min(r.Cur, math.MaxInt32))
	entries, err := os.ReadDir("/proc/self/fd")
	if errors.Is(err, syscall.EMFILE) {
		return limit, limit
	}
	return int64(len(entries)), limit
}

// inMemory reports whether a path is on a tmpfs.
func inMemory(path string) bool {
	const tmpfsMagic = 0x01021994
	var s syscall.Statfs_t
	return syscall.Statfs(path, &s) == nil && s.Type == tmpfsMagic
}

package vfs

import (
	"os"
	"syscall"
)

// syncData flushes a file's data and the metadata needed to read it.
func syncData(file *os.File) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	failed := raw.Control(func(fd uintptr) {
		for {
			if err = syscall.Fdatasync(int(fd)); err != syscall.EINTR {
				return
			}
		}
	})
	if err == nil {
		err = failed
	}
	return os.NewSyscallError("fdatasync", err)
}

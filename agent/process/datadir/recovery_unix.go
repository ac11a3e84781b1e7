//go:build unix

package datadir

import (
	"os"
	"syscall"
)

// inheritOwner changes the owner of file to the owner of dir, if this process runs as root.
func inheritOwner(file *os.File, dir string) error {
	info, err := os.Stat(dir)
	if err != nil || os.Geteuid() != 0 {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	return file.Chown(int(owner.Uid), int(owner.Gid))
}

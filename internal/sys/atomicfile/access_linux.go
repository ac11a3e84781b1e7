package atomicfile

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// copyAccessList gives file the POSIX ACL of the file at path. The group bits of a file with an ACL
// are the ACL's mask, so copying only the mode would give the group new permissions.
func copyAccessList(file *os.File, path string) error {
	const name, maxSize = "system.posix_acl_access", 64 << 10
	list := make([]byte, maxSize)
	size, err := unix.Getxattr(path, name, list)
	if err == nil {
		return unix.Fsetxattr(int(file.Fd()), name, list[:size], 0)
	}
	if errors.Is(err, unix.ENODATA) { // the new file may have inherited a list from its directory
		err = unix.Fremovexattr(int(file.Fd()), name)
	}
	if errors.Is(err, unix.ENODATA) || errors.Is(err, unix.ENOTSUP) {
		return nil
	}
	return err
}

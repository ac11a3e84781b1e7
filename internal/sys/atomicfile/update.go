package atomicfile

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/muster-sd/muster/internal/sys/private"
)

// Update is like [Replace] for a file of the user. It keeps the file's owner, group and permissions,
// and a new file follows the umask. After an error, the file is unchanged.
func Update(path string, content []byte) error {
	err := update(path, content)
	if err == nil {
		return nil
	}
	// Omit the name of the temporary file, which differs each time.
	cause, _ := errors.AsType[syscall.Errno](err)
	failed, _ := errors.AsType[*fs.PathError](err)
	switch {
	case cause == syscall.EBUSY:
		return fmt.Errorf("cannot replace %s, which is a mount point; mount its directory instead", path)
	case failed != nil && failed.Op == "chown":
		return fmt.Errorf("cannot keep the owner and group of %s: %w", path, cause)
	case cause != 0:
		err = cause
	}
	return fmt.Errorf("cannot write %s: %w", path, err)
}

func update(path string, content []byte) error {
	place, err := Find(path)
	if err != nil {
		return err
	}
	if place.Stream {
		return errors.New("it is not a regular file")
	}
	mode := fs.FileMode(0o600) // until the file has the old one's owner
	old, err := os.Stat(place.Path)
	if errors.Is(err, fs.ErrNotExist) {
		mode = 0o666
	} else if err != nil {
		return err
	}
	// Programs that read a whole directory skip hidden files, or select files by their extension.
	folder := filepath.Dir(place.Path)
	file, err := private.Create(filepath.Join(folder, ".muster-"+rand.Text()), mode)
	if err != nil {
		return err
	}
	_, err = file.Write(content)
	if err == nil && old != nil {
		if err = copyOwner(file, old); err == nil {
			err = errors.Join(file.Chmod(old.Mode()), copyAccessList(file, place.Path))
		}
	}
	if err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err == nil {
		err = os.Rename(file.Name(), place.Path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	_ = SyncFolder(folder) // the file has been replaced, and the caller must know that
	return nil
}

package datadir

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
	"github.com/muster-sd/muster/internal/sys/private"
)

// divergedFile holds a snapshot of this server's state from the last time that it differed from the
// cluster's state.
const divergedFile = "diverged.snap"

// SaveDiverged keeps a copy of a server state that differs from the cluster's. It stores the data
// that write produces, replaces any earlier copy, and returns the file's path.
func (d *Dir) SaveDiverged(write func(io.Writer) error) (path string, err error) {
	file, err := private.CreateTemp(d.path, SnapshotFilePattern)
	if err != nil {
		return "", err
	}
	path = filepath.Join(d.path, divergedFile)
	if err = errors.Join(write(file), file.Sync(), file.Close()); err == nil {
		err = os.Rename(file.Name(), path)
	}
	if err != nil {
		return "", errors.Join(err, os.Remove(file.Name()))
	}
	return path, atomicfile.SyncFolder(d.path)
}

package datadir

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// divergedFile holds a snapshot of this server's state from the last time that it differed from the
// cluster's state.
const divergedFile = "diverged.snap"

// SaveDiverged keeps a copy of a server state that differs from the cluster's. It stores the data
// that write produces, replaces any earlier copy, and returns the file's path.
func (d *Dir) SaveDiverged(write func(io.Writer) error) (path string, err error) {
	file, err := os.CreateTemp(d.path, SnapshotFilePattern)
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

// TempFile creates a temporary file for a snapshot. If d is nil, because the agent has no data
// directory, the file is in the system's directory for temporary files.
func (d *Dir) TempFile() (*os.File, error) {
	dir := ""
	if d != nil {
		dir = d.path
	}
	f, err := os.CreateTemp(dir, SnapshotFilePattern)
	if err != nil {
		return nil, fmt.Errorf("cannot create a temporary snapshot file: %w", err)
	}
	return f, nil
}

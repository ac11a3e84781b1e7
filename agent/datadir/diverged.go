package datadir

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/muster-sd/muster/agent/files"
)

// divergedFile holds the last state of this server that differed from the cluster's.
const divergedFile = "diverged.snap"

// SaveDiverged replaces the file for a diverged state with what write produces, and returns its path.
func (d *Dir) SaveDiverged(write func(io.Writer) error) (path string, err error) {
	file, err := os.CreateTemp(d.path, ArchivePattern)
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
	return path, files.SyncFolder(d.path)
}

package datadir

import (
	"io"
	"os"
	"path/filepath"
)

// removalsFile lists the services and tags whose last instance this server has seen being removed.
const removalsFile = "removed-services"

// Removals returns the data that [Dir.StoreRemovals] has stored. It returns nil if there is none,
// or if d is nil.
func (d *Dir) Removals() []byte {
	if d == nil {
		return nil
	}
	file, err := os.Open(filepath.Join(d.path, removalsFile))
	if err != nil {
		return nil
	}
	defer file.Close()
	content, _ := io.ReadAll(io.LimitReader(file, maxRemovalsBytes)) // after an error, the caller rejects the incomplete list
	return content
}

// StoreRemovals replaces a server's list of the services and tags that have lost their last instance. A nil Dir stores nothing.
func (d *Dir) StoreRemovals(content []byte) error {
	if d == nil {
		return nil
	}
	return d.write(removalsFile, content, 0o600)
}

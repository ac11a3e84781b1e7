package datadir

import (
	"io"
	"os"
	"path/filepath"
)

// removalsFile holds the services and tags that a server has seen losing their last instance.
const removalsFile = "removed-services"

// Removals returns what [Dir.StoreRemovals] has stored, or nil. A nil Dir has nothing.
func (d *Dir) Removals() []byte {
	if d == nil {
		return nil
	}
	file, err := os.Open(filepath.Join(d.path, removalsFile))
	if err != nil {
		return nil
	}
	defer file.Close()
	content, _ := io.ReadAll(io.LimitReader(file, maxRemovalsBytes)) // the caller rejects a partial list
	return content
}

// StoreRemovals replaces a server's list of the services and tags that have lost their last instance. A nil Dir stores nothing.
func (d *Dir) StoreRemovals(content []byte) error {
	if d == nil {
		return nil
	}
	return d.write(removalsFile, content, 0o600)
}

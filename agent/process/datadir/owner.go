package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/muster-sd/muster/catalog/acl"
)

// ownerFile holds the node ID under which the Raft data was written. Unlike the node-id file,
// it moves with that data, and operators do not edit it.
const ownerFile = raftDir + "/owner"

// Owner returns the node ID under which the Raft data was written, or "" if that is unknown.
// Earlier releases did not record an owner, so for their data it returns the ID in the node-id
// file.
func (d *Dir) Owner() (string, error) {
	b, err := os.ReadFile(filepath.Join(d.path, ownerFile))
	id := string(b)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && !acl.IsUUID(id)) {
		id, err = d.storedNodeID()
	}
	if err != nil {
		return "", fmt.Errorf("cannot read the node ID of the Raft data: %w", err)
	}
	if !acl.IsUUID(id) {
		return "", nil
	}
	return id, nil
}

// StoreOwner records the node ID of the Raft data. The Raft directory must exist.
func (d *Dir) StoreOwner(id string) error {
	if b, err := os.ReadFile(filepath.Join(d.path, ownerFile)); err == nil && string(b) == id {
		return nil
	}
	return d.write(ownerFile, []byte(id), 0o600)
}

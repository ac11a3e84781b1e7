package recovery

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/muster-sd/muster/agent/files"
)

// noteAddress records where the server runs with this Raft data. It writes only if that has changed.
func (d Dir) noteAddress(address string) error {
	if d.ranAt(address) {
		return nil
	}
	return d.write(addressFile, address)
}

func (d Dir) ranAt(address string) bool {
	var last string
	return d.read(addressFile, &last) == nil && last == address
}

// RefuseCopy cancels the peers file of a server that has found a leader. It does nothing if the server last ran at the
// same address. Otherwise the data may be a copy, which must not vote as the original, so it returns the error of [Dir.CheckCopy].
func (d Dir) RefuseCopy(peersFile, address string) error {
	if d.ranAt(address) {
		return nil
	}
	if err := errors.Join(os.Rename(peersFile, d.path(refusedFile)), files.SyncFolder(string(d))); err != nil {
		return err
	}
	return d.CheckCopy()
}

// CheckCopy returns an error from the time of a refusal until the operator decides what the data is.
func (d Dir) CheckCopy() error {
	if _, err := os.Lstat(d.path(refusedFile)); d == "" || err != nil {
		return nil
	}
	return fmt.Errorf("this server was prepared for a recovery, but found a cluster with a leader. It does not join, because it has no record of running at its "+
		"current address, so %s may be a copy of a member's data. For a rehearsal, block all traffic to that cluster, and run \"muster operator raft recover\" again. "+
		"If this is the original server, delete %s and start it again. See docs/recovery.md#rehearsing-a-recovery", filepath.Dir(string(d)), d.path(refusedFile))
}

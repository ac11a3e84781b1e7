// Package datadir manages an agent's metadata in its data directory: the format version,
// the lock, the node ID, and the time at which a server last ran.
package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/charset"
	"github.com/muster-sd/muster/agent/files"
	"github.com/muster-sd/muster/catalog/acl"
)

// Names in the data directory.
const (
	formatFile = "format"
	lockFile   = "lock"
	nodeIDFile = "node-id"
	raftDir    = "raft"
	archive    = "archive"
)

// CertificateFile holds a client agent's auto_encrypt certificate and its private key.
const CertificateFile = "auto-encrypt.pem"

// tempSuffix follows the name of a file until it is complete.
const tempSuffix = ".*.tmp"

// ArchivePattern is the pattern, for [os.CreateTemp], of files for archives that are
// received or restored. [Open] removes those that a crash left behind.
const ArchivePattern = archive + tempSuffix

// Dir is a data directory whose lock this agent holds.
type Dir struct {
	path   string
	lock   *os.File // nil between [OpenClient] and [Dir.Claim]
	shared bool     // with a Consul client
}

// Open makes the directory if it is missing, and takes its lock. It refuses a directory
// that has the state of another program, that another agent uses, or that cannot be
// written, and changes nothing in it.
func Open(path string) (*Dir, error) {
	if err := makeDir(path); err != nil {
		return nil, fmt.Errorf("cannot create the data directory: %w", err)
	}
	if err := checkFormat(path); err != nil {
		return nil, err
	}
	lock, err := lockDir(path)
	if err != nil {
		return nil, err
	}
	d := &Dir{path: path, lock: lock}
	if err := errors.Join(d.removeUnfinished(), d.writeFormat()); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot write to the data directory %s: %w", path, err), d.Close())
	}
	return d, nil
}

// PhraseServersData warns of a client agent whose data directory is that of a server.
const PhraseServersData = "this agent is a client, and its data directory has the state of a server, which is left as it is and not read. " +
	"To have the server back, start it with server = true (-server)"

// HasServer reports whether the directory has the state of a server.
func (d *Dir) HasServer() bool {
	return holdsAnything(d.Raft())
}

// PhraseServersLost warns of a server whose state is gone.
const PhraseServersLost = "this server had its state in the folder raft of its data directory, and it is not there: the server begins with nothing. " +
	"If the folder was moved, or its disk is not mounted, stop the server and bring it back. " +
	"Else the other servers give it everything; if there are none, restore a snapshot"

// LostServer reports whether a server kept its state in the directory, which is gone while
// other files of the server are still there.
func (d *Dir) LostServer() bool {
	if d.HasServer() {
		return false
	}
	format, _ := os.ReadFile(filepath.Join(d.path, formatFile))
	_, err := os.Stat(filepath.Join(d.path, seenFile))
	return string(format) == serverFormat || err == nil
}

// makeDir makes a directory and the missing ones above it, and syncs them: they must
// outlast a crash of the machine, like the files in them.
func makeDir(path string) error {
	var above []string
	for dir := filepath.Clean(path); ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		above = append(above, filepath.Dir(dir))
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	// Nobody else reads what is in it. One that is there stays as its owner made it.
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	for _, dir := range above {
		// Who may make something in a folder may still not be allowed to open it.
		if err := files.SyncFolder(dir); err != nil && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return nil
}

// holdsAnything reports whether there is anything in a folder. One that was made to
// mount a disk there has nothing, or what the disk's file system put there.
func holdsAnything(path string) bool {
	entries, err := os.ReadDir(path)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	for _, e := range entries {
		if e.Name() != "lost+found" {
			return true
		}
	}
	return false
}

// lockDir takes the lock of the directory. The kernel releases it when the process ends,
// even if it is killed.
func lockDir(path string) (*os.File, error) {
	name := filepath.Join(path, lockFile)
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot write to the data directory: %w", err)
	}
	deadline := time.Now().Add(lockTimeout)
	for {
		taken, err := tryLock(f)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("cannot lock %s: %w", name, err), f.Close())
		}
		if taken {
			return f, nil
		}
		if time.Now().After(deadline) {
			return nil, errors.Join(fmt.Errorf("the data directory %s is in use by another agent, which holds %s", path, name), f.Close())
		}
		timer := time.NewTimer(lockRetry)
		<-timer.C
	}
}

// isUnfinished reports whether a name is that of a file that a crash kept [Dir.write]
// from completing, or of a temporary archive.
func isUnfinished(name string) bool {
	for _, of := range []string{formatFile, nodeIDFile, seenFile, archive, CertificateFile} {
		digits, ok := strings.CutPrefix(name, of+".")
		digits, ok2 := strings.CutSuffix(digits, ".tmp")
		if _, err := strconv.ParseUint(digits, 10, 64); ok && ok2 && err == nil {
			return true
		}
	}
	return false
}

// removeUnfinished removes what a crash left of files that were being written.
func (d *Dir) removeUnfinished() error {
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Type().IsRegular() && isUnfinished(e.Name()) {
			err = errors.Join(err, os.Remove(filepath.Join(d.path, e.Name())))
		}
	}
	return err
}

func (d *Dir) writeFormat() error {
	if _, err := os.Stat(filepath.Join(d.path, formatFile)); err == nil {
		return nil
	}
	return d.write(formatFile, []byte(diskFormat), 0o600)
}

// Outdate makes versions that know only the first format refuse the directory.
func (d *Dir) Outdate() error {
	if err := d.write(formatFile, []byte(serverFormat), 0o600); err != nil {
		return fmt.Errorf("cannot write the format of the data directory %s: %w", d.path, err)
	}
	return nil
}

// write replaces a file and syncs it. After a crash there is the old file or the new one.
func (d *Dir) write(name string, content []byte, mode fs.FileMode) error {
	return files.Replace(filepath.Join(d.path, name), tempSuffix, content, mode)
}

// NodeID returns the node's ID: the configured one, else the stored one, else a new one
// from make. It stores the ID at once if there is no state of a server yet. If there is,
// but no ID, that is an error: with a new ID the server could never lead again.
func (d *Dir) NodeID(configured string, make func() (string, error)) (string, error) {
	path := filepath.Join(d.path, nodeIDFile)
	kept, err := d.storedNodeID()
	if err != nil {
		return "", fmt.Errorf("cannot read the node ID: %w", err)
	}
	fresh := !d.HasServer()
	id := configured
	switch {
	case configured != "":
	case kept != "" && !acl.IsUUID(kept):
		return "", fmt.Errorf("the file %s holds %q, which is not a UUID: restore this node's own ID, never another's, or remove the file if this node was never part of a cluster", path, kept)
	case kept != "":
		id = kept
	case fresh:
		if id, err = make(); err != nil {
			return "", err
		}
	default:
		return "", fmt.Errorf("the file %s is missing, but there is server data in %s: "+
			"put the ID that this server had, which \"muster operator raft list-peers\" shows beside its name, into the file. Never use another server's ID: both could become leaders", path, d.Raft())
	}
	if fresh && !d.shared { // a shared directory may not be claimed yet
		return id, d.StoreNodeID(id)
	}
	return id, nil
}

// storedNodeID returns what the file of the node's ID holds, in lower case. It is empty
// if there is no file.
func (d *Dir) storedNodeID() (string, error) {
	b, err := os.ReadFile(filepath.Join(d.path, nodeIDFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if text, err := charset.Decode(b); err == nil { // operators edit this file
		b = text
	}
	return strings.ToLower(strings.TrimSpace(string(b))), nil
}

// StoreNodeID stores the node's ID for the next start. A nil Dir stores nothing.
func (d *Dir) StoreNodeID(id string) error {
	if d == nil {
		return nil
	}
	if kept, err := d.storedNodeID(); err == nil && kept == id {
		return nil
	}
	if err := d.write(nodeIDFile, []byte(id), 0o600); err != nil {
		return fmt.Errorf("cannot store the node ID in %s: %w", filepath.Join(d.path, nodeIDFile), err)
	}
	return nil
}

// Close gives the lock back.
func (d *Dir) Close() error {
	if d.lock == nil {
		return nil
	}
	_ = d.lock.Truncate(0) // at worst, the next start is taken for one after a crash
	return d.lock.Close()
}

// Path returns the path of the directory.
func (d *Dir) Path() string { return d.path }

// Vanished reports whether the contents of the directory have been removed since it was claimed.
func (d *Dir) Vanished() bool {
	_, err := os.Stat(filepath.Join(d.path, formatFile))
	return errors.Is(err, fs.ErrNotExist)
}

// Raft returns the path of the folder for the state of a server.
func (d *Dir) Raft() string { return filepath.Join(d.path, raftDir) }

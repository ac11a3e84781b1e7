// Package datadir manages an agent's metadata in its data directory: the format version,
// the lock, the node ID, and the time at which a server last ran.
package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gofrs/flock"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
	"github.com/muster-sd/muster/internal/sys/private"
	"github.com/muster-sd/muster/internal/text/charset"
)

// The names of files and directories in the data directory.
const (
	formatFile = "format"
	lockFile   = "lock"
	nodeIDFile = "node-id"
	raftDir    = "raft"
	archive    = "archive"
)

// CertificateFile holds a client agent's auto_encrypt certificate and its private key.
const CertificateFile = "auto-encrypt.pem"

// tempSuffix is the pattern that is appended to a file's name while the file is being written.
const tempSuffix = ".*.tmp"

// SnapshotFilePattern is the [os.CreateTemp] pattern for temporary snapshot files, such as those of a
// restore. [Open] removes such files if a crash has left them behind.
const SnapshotFilePattern = archive + tempSuffix

// Dir is a data directory whose lock this agent holds.
type Dir struct {
	path   string
	lock   *dirLock // nil between [OpenClient] and [Dir.Claim]
	shared bool     // whether the directory was taken over from a Consul client
}

// Open creates the data directory if it is missing, and locks it. It returns an error, without
// changing the directory's contents, if the directory holds another program's state, is in use by
// another agent, or is not writable.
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

// PhraseServersData is the stable log phrase for a client agent whose data directory holds a
// server's Raft data.
const PhraseServersData = "this agent is a client, and its data directory has the state of a server, which is left as it is and not read. " +
	"To have the server back, start it with server = true (-server)"

// HasServer reports whether the directory holds a server's Raft data.
func (d *Dir) HasServer() bool {
	return holdsAnything(d.Raft())
}

// PhraseServersLost is the stable log phrase for a server whose Raft directory has disappeared.
const PhraseServersLost = "this server had its state in the folder raft of its data directory, and it is not there: the server begins with nothing. " +
	"If the folder was moved, or its disk is not mounted, stop the server and bring it back. " +
	"Else the other servers give it everything; if there are none, restore a snapshot"

// LostServer reports whether the Raft data is missing, although other files show that a server has
// used this directory.
func (d *Dir) LostServer() bool {
	if d.HasServer() {
		return false
	}
	format, _ := os.ReadFile(filepath.Join(d.path, formatFile))
	_, err := os.Stat(filepath.Join(d.path, seenFile))
	return string(format) == serverFormat || err == nil
}

// makeDir creates a directory and its missing parents. It syncs the new directory entries, because
// the files inside would otherwise be lost with them in a power failure.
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
	// A new data directory is private to its owner. An existing one keeps its mode.
	if err := private.Mkdir(path); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	for _, dir := range above {
		// Ignore a permission error, because a user may be allowed to create entries in a directory
		// without being allowed to open it.
		if err := atomicfile.SyncFolder(dir); err != nil && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return nil
}

// holdsAnything reports whether a directory has any entries. It ignores lost+found, so that the
// mount point of an empty disk counts as empty.
func holdsAnything(path string) bool {
	entries, err := os.ReadDir(path)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" })
}

// dirLock is the open lock file of a data directory, and the lock on that file.
type dirLock struct {
	*os.File
	held *flock.Flock
}

// Close closes the file, and releases the lock.
func (l *dirLock) Close() error { return errors.Join(l.File.Close(), l.held.Close()) }

// lockDir protects the directory, and takes its lock. The kernel releases the lock when the process
// ends, even if it is killed.
func lockDir(path string) (*dirLock, error) {
	// If this account may not change the directory's access list on Windows, an administrator has
	// chosen that list.
	if err := private.RestrictDir(path); err != nil && !errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("cannot protect the data directory: %w", err)
	}
	name := filepath.Join(path, lockFile)
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot write to the data directory: %w", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), lockTimeout)
	defer cancel()
	lock := flock.New(name, flock.SetFlag(os.O_RDWR)) // NFS locks only files that are open for writing
	switch _, err := lock.TryLockContext(ctx, lockRetry); {
	case errors.Is(err, context.DeadlineExceeded):
		return nil, errors.Join(fmt.Errorf("the data directory %s is in use by another agent, which holds %s", path, name), f.Close())
	case err != nil:
		return nil, errors.Join(fmt.Errorf("cannot lock %s: %w", name, err), f.Close())
	}
	return &dirLock{f, lock}, nil
}

// isUnfinished reports whether name is a temporary file that a crash may have left behind, either
// from [Dir.write] or from [SnapshotFilePattern].
func isUnfinished(name string) bool {
	for _, of := range []string{formatFile, nodeIDFile, seenFile, removalsFile, archive, CertificateFile} {
		digits, ok := strings.CutPrefix(name, of+".")
		digits, ok2 := strings.CutSuffix(digits, ".tmp")
		if _, err := strconv.ParseUint(digits, 10, 64); ok && ok2 && err == nil {
			return true
		}
	}
	return false
}

// removeUnfinished removes the temporary files that a crash has left behind.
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

// Outdate marks the directory with disk format 2, so that releases that support only format 1
// refuse to use it.
func (d *Dir) Outdate() error {
	if err := d.write(formatFile, []byte(serverFormat), 0o600); err != nil {
		return fmt.Errorf("cannot write the format of the data directory %s: %w", d.path, err)
	}
	return nil
}

// write replaces a file atomically and syncs it. After a crash, the file has either its old or its
// new content.
func (d *Dir) write(name string, content []byte, mode fs.FileMode) error {
	return atomicfile.Replace(filepath.Join(d.path, name), tempSuffix, content, mode)
}

// NodeID returns the node's ID. That is the configured ID if there is one, or else the stored ID,
// or else a new one from make. If the directory has no Raft data, NodeID also stores the ID, unless
// the directory was taken over from Consul. Raft data without any ID is an error, because under a
// new ID the server could never become leader again.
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
	if fresh && !d.shared { // a Consul client's directory must not be written before Claim
		return id, d.StoreNodeID(id)
	}
	return id, nil
}

// storedNodeID returns the content of the node ID file in lower case, or "" if the file does not
// exist.
func (d *Dir) storedNodeID() (string, error) {
	b, err := os.ReadFile(filepath.Join(d.path, nodeIDFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if text, err := charset.Decode(b); err == nil { // an operator's editor may have changed the encoding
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

// Close releases the lock, and records that the agent has stopped cleanly.
func (d *Dir) Close() error {
	if d.lock == nil {
		return nil
	}
	_ = d.lock.Truncate(0) // if this fails, the next start merely reports a crash
	return d.lock.Close()
}

// Path returns the path of the directory.
func (d *Dir) Path() string { return d.path }

// Vanished reports whether the contents of the directory have been removed since the agent opened
// it.
func (d *Dir) Vanished() bool {
	_, err := os.Stat(filepath.Join(d.path, formatFile))
	return errors.Is(err, fs.ErrNotExist)
}

// Raft returns the path of the directory for a server's Raft data.
func (d *Dir) Raft() string { return filepath.Join(d.path, raftDir) }

// TempFile creates a temporary file for a snapshot. If d is nil, because the agent has no data
// directory, the file is in the system's directory for temporary files.
func (d *Dir) TempFile() (*os.File, error) {
	dir := ""
	if d != nil {
		dir = d.path
	}
	f, err := private.CreateTemp(dir, SnapshotFilePattern)
	if err != nil {
		return nil, fmt.Errorf("cannot create a temporary snapshot file: %w", err)
	}
	return f, nil
}

package local

import (
	"crypto/md5"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/sys/private"
	"github.com/muster-sd/muster/internal/sys/vfs"
)

// Directories of persisted definitions, relative to the data directory.
const (
	servicesFolder = "services"
	checksFolder   = "checks"
	stateFolder    = "checks/state"
	tagsFolder     = "services/tags" // created when the first record is written
)

// temporary is the file name suffix of a file that is still being written. A random string precedes
// the suffix, except in check state files and in files written by earlier releases.
const temporary = ".tmp"

// store persists definitions in files. If folder is empty, it persists nothing.
type store struct {
	folder string
	logger *slog.Logger
	disk   vfs.FS // the file system that edits are written through
	// undo holds the previous contents of the files of a failed edit until they are restored.
	undo []file
	// staleJournal is set if the journal of an earlier edit may still be on disk.
	staleJournal bool
	// durable is set while the definition files are known to be synced to disk. It is false after
	// [store.purge] has removed a file, because purge does not sync the directory. It is also false
	// after a start, because the previous process may have crashed in the middle of an edit.
	durable bool
	// editing is when the edit in progress began. It is nil between edits.
	editing atomic.Pointer[time.Time]

	// saver writes the check state files and the tag records, through the file system quickDisk.
	saver     saver
	quickDisk vfs.FS
	// unsaved has the IDs of the checks whose state could not be written.
	unsaved sync.Map
	// tags is held while changed tag records are handed to the saver, which keeps them in order.
	tags sync.Mutex
}

// openStore creates the definition directories in the data directory, and completes any interrupted
// edit.
func openStore(folder string, disk vfs.FS, logger *slog.Logger) (*store, error) {
	s := &store{folder: folder, logger: logger, disk: disk, quickDisk: disk, saver: saver{seed: maphash.MakeSeed()}}
	if folder == "" {
		return s, nil
	}
	for _, sub := range []string{servicesFolder, checksFolder, stateFolder} {
		if err := private.MkdirAll(filepath.Join(folder, sub)); err != nil {
			return nil, fmt.Errorf("cannot create the directory for persisted definitions: %w", err)
		}
	}
	if err := disk.SyncDir(folder); err != nil {
		return nil, err
	}
	return s, s.replayJournal()
}

// path returns the path of the definition file for an ID.
func (s *store) path(folder, id string) string {
	name, _ := fileNames(id)
	return filepath.Join(s.folder, folder, name)
}

// fileNames returns the name of the file for an ID, which is the ID's SHA-256 hash, and the legacy
// name, which is its MD5 hash.
func fileNames(id string) (name, old string) {
	now, before := sha256.Sum256([]byte(id)), md5.Sum([]byte(id))
	return hex.EncodeToString(now[:]), hex.EncodeToString(before[:])
}

// edit is a set of files to write and to remove.
type edit struct {
	files []file
}

// file is a path and its new content. Nil content means that the file is removed.
type file struct {
	path    string
	content []byte
}

// put adds the write of a definition to an edit.
func (s *store) put(e *edit, folder, id string, record any) error {
	if s.folder == "" {
		return nil
	}
	content, err := json.Marshal(record)
	if err != nil {
		return fmt.Errorf("cannot encode the definition of %q: %w", id, err)
	}
	if len(content) > MaxFileSize {
		return tooLarge("the definition of %q has %d bytes, the limit is %d", id, len(content), MaxFileSize)
	}
	e.files = append(e.files, file{s.path(folder, id), content})
	return nil
}

// drop adds the removal of a definition to an edit. The file need not exist.
func (s *store) drop(e *edit, folder, id string) {
	if s.folder != "" {
		e.files = append(e.files, file{path: s.path(folder, id)})
	}
}

// readFolder calls read with the content of each definition file in a directory. read decodes the
// definition and returns its ID.
//
// Files that cannot be read or decoded are logged and left in place. damaged lists their names. If
// the ID in such a file is known, damaged also lists the file name that belongs to that ID.
func (s *store) readFolder(folder string, read func(content []byte) (id string, err error)) (damaged []string, err error) {
	entries, err := os.ReadDir(filepath.Join(s.folder, folder))
	if err != nil {
		return nil, fmt.Errorf("cannot read persisted definitions: %w", err)
	}
	for _, entry := range entries {
		path := filepath.Join(s.folder, folder, entry.Name())
		if entry.IsDir() || !isDefinition(entry.Name()) {
			continue
		}
		if strings.HasSuffix(path, temporary) {
			s.logger.Warn(logTemporary, "file", path, "error", os.Remove(path), detail(logTemporary))
			continue
		}
		id, err := s.readFile(folder, path, read)
		if err == nil {
			continue
		}
		s.logger.Error(logDamagedFile, "file", path, "error", err, detail(logDamagedFile), incident.Damaged.Attr())
		damaged = append(damaged, entry.Name())
		if id != "" {
			name, _ := fileNames(id)
			damaged = append(damaged, name)
		}
	}
	return damaged, nil
}

// isDefinition reports whether a file, complete or temporary, is named after the hash of an ID.
// Other files belong to users, some of whom keep their configuration in these directories.
func isDefinition(name string) bool {
	if strings.HasSuffix(name, temporary) {
		name, _, _ = strings.Cut(name, ".")
	}
	hash, err := hex.DecodeString(name)
	return err == nil && (len(hash) == sha256.Size || len(hash) == md5.Size)
}

// readFile decodes one definition and returns its ID, if known. A file named after the legacy hash
// of its ID is renamed to its current name.
func (s *store) readFile(folder, path string, read func([]byte) (string, error)) (id string, err error) {
	content, err := readLimited(path, MaxFileSize)
	if err != nil {
		return "", err
	}
	if id, err = read(content); err != nil {
		return id, err
	}
	want := s.path(folder, id)
	if path == want {
		return id, nil
	}
	if _, old := fileNames(id); filepath.Base(path) != old {
		return id, fmt.Errorf("ID %q does not match the file name", id)
	}
	return id, os.Rename(path, want)
}

// readLimited reads a file, and fails if it is larger than limit bytes.
func readLimited(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	if len(content) > limit {
		return nil, fmt.Errorf("the file exceeds the limit of %d bytes", limit)
	}
	return content, nil
}

// purge removes an obsolete definition file.
func (s *store) purge(folder, id, why string) {
	if s.folder == "" {
		return
	}
	path := s.path(folder, id)
	if err := s.disk.Remove(path); err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			s.logger.Error(logDamagedFile, "file", path, "error", err, detail(logDamagedFile), incident.Damaged.Attr())
		}
		return
	}
	s.durable = false
	s.logger.Info(logPurged, "file", path, "id", id, "reason", why)
}

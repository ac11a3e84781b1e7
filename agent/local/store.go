package local

import (
	"crypto/md5"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/muster-sd/muster/agent/files"
	"github.com/muster-sd/muster/agent/incident"
)

// Directories of persisted definitions, relative to the data directory.
const (
	servicesFolder = "services"
	checksFolder   = "checks"
	stateFolder    = "checks/state"
)

// temporary is the file name suffix of an incomplete file. It is preceded by digits, except in
// check state files and in files written by earlier versions.
const (
	temporary  = ".tmp"
	unfinished = ".*" + temporary
)

// store persists definitions in files. If folder is empty, it persists nothing.
type store struct {
	folder string
	logger *slog.Logger
	// stale is set if the journal of an unacknowledged edit may still be on disk.
	stale bool
	// states serializes writes to check state files. Each lock covers a subset of the checks.
	states [stateLocks]sync.Mutex
}

// stateLocks is the number of locks shared by the check state files.
const stateLocks = 32

// openStore creates the definition directories in the data directory, and completes any interrupted
// edit.
func openStore(folder string, logger *slog.Logger) (*store, error) {
	s := &store{folder: folder, logger: logger}
	if folder == "" {
		return s, nil
	}
	for _, sub := range []string{servicesFolder, checksFolder, stateFolder} {
		if err := os.MkdirAll(filepath.Join(folder, sub), 0o700); err != nil {
			return nil, fmt.Errorf("cannot create the directory for persisted definitions: %w", err)
		}
	}
	if err := files.SyncFolder(folder); err != nil {
		return nil, err
	}
	return s, s.finish()
}

// path returns the path of the definition file for an ID.
func (s *store) path(folder, id string) string {
	name, _ := fileNames(id)
	return filepath.Join(s.folder, folder, name)
}

// fileNames returns the current and the legacy file name for an ID.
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

// apply applies an edit atomically and durably: the edit survives a crash after apply returns, and
// an earlier crash leaves either all of it or none. On failure, apply restores the previous files
// on a best-effort basis.
func (s *store) apply(e *edit) error {
	if s.stale {
		// The next start would replay the stale journal over edits acknowledged from now on.
		if err := s.end(); err != nil {
			return err
		}
	}
	if !e.needsJournal() {
		return s.carryOut(e)
	}
	if err := s.begin(e); err != nil {
		return errors.Join(err, s.end())
	}
	return errors.Join(s.carryOut(e), s.end())
}

// carryOut writes and removes the files of an edit. All new content is on disk before the first
// file is replaced, so a full disk requires no rollback.
func (s *store) carryOut(e *edit) error {
	written, err := writeAll(e.files)
	if err != nil {
		return fmt.Errorf("cannot persist a definition: %w", err)
	}
	before := make([]file, 0, len(e.files))
	for i, f := range e.files {
		old, err := os.ReadFile(f.path)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			before = append(before, file{f.path, old})
			err = replace(f.path, written[i])
		}
		if err != nil {
			removeAll(written[i:])
			s.restore(before)
			return fmt.Errorf("cannot persist a definition: %w", err)
		}
	}
	return syncFolders(e.files)
}

// writeAll writes the content of each file to a temporary file in the same directory. It returns
// the temporary paths, with "" for files that are to be removed.
func writeAll(all []file) (written []string, err error) {
	written = make([]string, len(all))
	for i, f := range all {
		if f.content == nil {
			continue
		}
		if written[i], err = files.WriteBeside(f.path, unfinished, f.content, 0o600); err != nil {
			removeAll(written)
			return nil, err
		}
	}
	return written, nil
}

func removeAll(written []string) {
	for _, path := range written {
		if path != "" {
			os.Remove(path)
		}
	}
}

// replace renames the temporary file written to path, or removes path if written is empty.
func replace(path, written string) error {
	if written != "" {
		return os.Rename(written, path)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// restore rolls files back to their contents before a failed edit.
func (s *store) restore(before []file) {
	for _, f := range before {
		var err error
		if f.content == nil {
			err = replace(f.path, "")
		} else {
			err = files.Replace(f.path, unfinished, f.content, 0o600)
		}
		if err != nil {
			s.logger.Error(logDamagedFile, "file", f.path, "error", err, detail(logDamagedFile), incident.Damaged.Attr())
		}
	}
}

// syncFolders syncs the parent directories of the files, which makes renames and removals durable.
func syncFolders(all []file) error {
	done := map[string]bool{}
	for _, f := range all {
		folder := filepath.Dir(f.path)
		if done[folder] {
			continue
		}
		done[folder] = true
		if err := files.SyncFolder(folder); err != nil {
			return fmt.Errorf("cannot persist a definition: %w", err)
		}
	}
	return nil
}

// readFolder decodes each definition in a directory by calling read, which returns the definition's
// ID. Unreadable files are logged and left in place. It returns their names and, where the ID is
// known, the names expected for those IDs.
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
	if err := os.Remove(path); err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			s.logger.Error(logDamagedFile, "file", path, "error", err, detail(logDamagedFile), incident.Damaged.Attr())
		}
		return
	}
	s.logger.Info(logPurged, "file", path, "id", id, "reason", why)
}

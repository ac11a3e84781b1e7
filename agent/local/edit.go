package local

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/incident"
)

// apply writes edits to disk. No two of the edits may contain the same file.
//
// After apply has returned nil, all edits survive a crash. A crash during apply leaves each edit
// either complete or without effect. If apply fails, the previous files are restored, at the latest
// before the next edit. If the edits change no file, apply does not wait for the disk.
func (s *store) apply(edits ...*edit) error {
	s.editing.Store(new(time.Now()))
	defer s.editing.Store(nil)
	var all, journal edit
	for _, e := range edits {
		if len(e.files) == 0 {
			continue
		}
		if err := s.makeDurable(); err != nil {
			return err
		}
		changed := edit{slices.DeleteFunc(slices.Clone(e.files), file.isInPlace)}
		all.files = append(all.files, changed.files...)
		if changed.needsJournal() {
			journal.files = append(journal.files, changed.files...)
		}
	}
	if len(journal.files) == 0 {
		return s.writeEdit(&all)
	}
	if err := s.writeJournal(&journal); err != nil {
		return errors.Join(err, s.removeJournal())
	}
	err := s.writeEdit(&all)
	if len(s.undo) > 0 {
		// The rollback has failed too. Keep the journal, so that a restart completes the edit
		// instead of loading a mix of old and new files.
		return err
	}
	// A failure to remove the journal does not change the result of this edit. The next edit
	// retries the removal.
	if failure := s.removeJournal(); failure != nil {
		s.logger.Error("cannot remove the journal of a registration", "error", failure)
	}
	return err
}

// DiskWait returns how long the change of registrations that is being written has been waiting for
// the disk. Later changes wait behind that change. It returns zero if no change is being written.
func (r *Registry) DiskWait() time.Duration {
	if began := r.store.editing.Load(); began != nil {
		return time.Since(*began)
	}
	return 0
}

// makeDurable cleans up before a new edit, so that the files on disk durably match the last
// successful edit. It repeats a failed rollback, syncs the directories if necessary, and removes a
// leftover journal.
func (s *store) makeDurable() error {
	if err := s.rollBack(); err != nil {
		return notPersisted(err)
	}
	if !s.durable {
		for _, folder := range []string{checksFolder, servicesFolder} {
			if err := s.disk.SyncDir(filepath.Join(s.folder, folder)); err != nil {
				return notPersisted(err)
			}
		}
		s.durable = true
	}
	// If the old journal stayed, the next start would replay it and overwrite the edits made from
	// now on.
	if s.staleJournal {
		return s.removeJournal()
	}
	return nil
}

func notPersisted(err error) error { return fmt.Errorf("cannot persist a definition: %w", err) }

// isInPlace reports whether the file already has its new content, or is already removed.
func (f file) isInPlace() bool {
	old, err := readLimited(f.path, len(f.content))
	if f.content == nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return err == nil && bytes.Equal(old, f.content)
}

// stage returns the step of an edit in which the file is replaced: 0 for the removal of a service,
// 1 for all other files, and 2 for the write of a service.
//
// A crash between two steps can therefore leave checks without their service, but never a service
// without its checks. The next start simply drops such checks, whereas a service without its checks
// would look healthy.
func (f file) stage() int {
	switch {
	case filepath.Base(filepath.Dir(f.path)) != servicesFolder:
		return 1
	case f.content == nil:
		return 0
	}
	return 2
}

// writeEdit writes and removes the files of an edit. If that fails, it restores their previous
// contents.
func (s *store) writeEdit(e *edit) error {
	before, err := s.replaceAll(e.files)
	if err == nil {
		return nil
	}
	s.undo = before
	if failure := s.rollBack(); failure != nil {
		s.logger.Error(logDamagedFile, "error", failure, detail(logDamagedFile), incident.Damaged.Attr())
	}
	return notPersisted(err)
}

// rollBack restores the files that a failed edit has replaced, if there are any.
func (s *store) rollBack() error {
	if _, err := s.replaceAll(s.undo); err != nil {
		return err
	}
	s.undo = nil
	return nil
}

// replaceAll durably writes or removes the given files, in the order of [file.stage]. It returns
// the previous contents of the files that it has changed, also after a failure.
//
// It writes all new contents to temporary files before it replaces the first file. A full disk
// therefore causes a failure before anything needs a rollback.
func (s *store) replaceAll(all []file) (before []file, err error) {
	slices.SortStableFunc(all, func(a, b file) int { return cmp.Compare(a.stage(), b.stage()) })
	written, err := s.writeAll(all)
	defer func() {
		for _, unused := range written[len(before):] {
			if unused != "" {
				_ = s.disk.Remove(unused) // on failure, the next start removes the file
			}
		}
	}()
	if err != nil {
		return nil, err
	}
	unsynced := map[string]bool{}
	for i, f := range all {
		old, err := os.ReadFile(f.path)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = s.replace(f.path, written[i])
		}
		if err != nil {
			return before, err
		}
		before, unsynced[filepath.Dir(f.path)] = append(before, file{f.path, old}), true
		if i+1 < len(all) && all[i+1].stage() == f.stage() {
			continue
		}
		for folder := range unsynced {
			if err := s.disk.SyncDir(folder); err != nil {
				return before, err
			}
		}
		clear(unsynced)
	}
	return before, nil
}

// writeAll concurrently writes the content of each file to a temporary file in the same directory. It returns
// the temporary paths, also after a failure, with "" for files that are to be removed.
func (s *store) writeAll(all []file) (written []string, err error) {
	written, errs := make([]string, len(all)), make([]error, len(all))
	var writers sync.WaitGroup
	slots := make(chan struct{}, maxFileWrites)
	for i, f := range all {
		if f.content == nil {
			continue
		}
		written[i] = f.path + "." + rand.Text() + temporary
		slots <- struct{}{}
		writers.Go(func() {
			errs[i] = s.create(written[i], f.content)
			<-slots
		})
	}
	writers.Wait()
	return written, cmp.Or(errs...)
}

// create writes a new file, and syncs its content.
func (s *store) create(path string, content []byte) error {
	f, err := s.disk.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(content, 0); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// replace renames the temporary file written to path, or removes path if written is empty.
func (s *store) replace(path, written string) error {
	if written != "" {
		return s.disk.Rename(written, path)
	}
	if err := s.disk.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

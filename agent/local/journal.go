package local

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// journalFile is the file in the data directory that records an edit in progress, if the edit
// replaces several files. An agent that stops during the edit finds the journal at its next start
// and completes the edit, so a service is never restored with the checks of a different
// registration. Storing a service and its checks in one file would still require a journal, because
// a check can move from one service to another.
const journalFile = "definitions.edit"

// journaled is the journal record for one file of an edit.
type journaled struct {
	Path    string // relative to the data directory
	Content []byte // null to remove the file
}

// needsJournal reports whether a crash during the edit could leave a combination of files that no
// client requested.
//
// Two kinds of edit are safe without a journal. The first changes only one definition. The second
// only creates, or only removes, a service and its checks, for which the order of [file.stage] is
// enough.
func (e *edit) needsJournal() bool {
	definitions, hasService, writes, replaces := 0, false, false, false
	for _, f := range e.files {
		folder := filepath.Base(filepath.Dir(f.path))
		if folder == servicesFolder || folder == checksFolder {
			definitions++
		}
		_, err := os.Lstat(f.path)
		replaces = replaces || !errors.Is(err, fs.ErrNotExist)
		writes = writes || f.content != nil
		hasService = hasService || folder == servicesFolder
	}
	return definitions > 1 && (!hasService || (writes && replaces))
}

// writeJournal durably writes the journal for an edit. Once it has succeeded, the next start
// completes the edit if this process crashes.
func (s *store) writeJournal(e *edit) error {
	var all []journaled
	for _, f := range e.files {
		path, err := filepath.Rel(s.folder, f.path)
		if err != nil {
			return err
		}
		all = append(all, journaled{path, f.content})
	}
	content, err := json.Marshal(all)
	if err != nil {
		return err
	}
	if len(content) > MaxJournalSize {
		return tooLarge("the registration is %d bytes; the limit is %d", len(content), MaxJournalSize)
	}
	s.staleJournal = true
	if _, err := s.replaceAll([]file{{filepath.Join(s.folder, journalFile), content}}); err != nil {
		return notPersisted(err)
	}
	return nil
}

// removeJournal durably removes the journal. The removal is synced to disk because a journal that
// reappeared after a later crash would be replayed, and would undo newer edits.
func (s *store) removeJournal() error {
	err := s.replace(filepath.Join(s.folder, journalFile), "")
	if err == nil {
		err = s.disk.SyncDir(s.folder)
	}
	s.staleJournal = err != nil
	if err != nil {
		return notPersisted(err)
	}
	return nil
}

// replayJournal completes the edit that was in progress when the agent last stopped, if there was
// one.
func (s *store) replayJournal() error {
	left, err := fs.Glob(os.DirFS(s.folder), journalFile+"*"+temporary)
	if err != nil {
		return err
	}
	for _, name := range left {
		path := filepath.Join(s.folder, name)
		s.logger.Warn(logTemporary, "file", path, "error", os.Remove(path), detail(logTemporary))
	}
	path := filepath.Join(s.folder, journalFile)
	content, err := readLimited(path, MaxJournalSize)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot complete an interrupted registration: %w", err)
	}
	e, err := s.decodeJournal(content)
	if err != nil {
		return fmt.Errorf("cannot complete an interrupted registration: %s: %w; move the file away to start without it", path, err)
	}
	s.logger.Warn(logFinished, "file", path, detail(logFinished))
	if err := s.writeEdit(e); err != nil {
		return err
	}
	return s.removeJournal()
}

// decodeJournal parses a journal. It rejects paths outside the data directory.
func (s *store) decodeJournal(content []byte) (*edit, error) {
	var all []journaled
	if err := json.Unmarshal(content, &all); err != nil {
		return nil, err
	}
	e := &edit{}
	for _, j := range all {
		if !filepath.IsLocal(j.Path) {
			return nil, fmt.Errorf("path %q is outside of the data directory", j.Path)
		}
		e.files = append(e.files, file{filepath.Join(s.folder, j.Path), j.Content})
	}
	return e, nil
}

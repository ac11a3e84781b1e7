package local

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// saveState schedules the write of a check's state to its file, and does not wait for the disk. It
// gets that state by calling now, which returns nil if there is nothing to save. saveState calls now
// before it returns, so a late write cannot postpone the expiry of a TTL.
func (s *store) saveState(id string, now func() *stateRecord) {
	if s.folder == "" {
		return
	}
	path := s.path(stateFolder, id)
	s.saver.save(path, func() (write func()) {
		record := now()
		if record == nil {
			return nil
		}
		return func() { s.writeState(id, path, record) }
	})
}

// saveListed saves the records of [table.unlistedReports] again, once the catalog has their status.
func (s *store) saveListed(t *table) {
	t.mu.Lock()
	ids := slices.Collect(maps.Keys(t.unlistedReports))
	t.mu.Unlock()
	for _, id := range ids {
		s.saveState(id, func() *stateRecord { return t.takeListed(id) })
	}
}

// takeListed returns a check's record in t.unlistedReports without the field Unlisted, if the catalog
// has the record's status by now. It returns nil otherwise, or if the record is outdated.
func (t *table) takeListed(id string) *stateRecord {
	t.mu.Lock()
	defer t.mu.Unlock()
	c, record := t.checks[id], t.unlistedReports[id]
	if c == nil || record == nil || c.def.Kind() != check.TTL || c.row.Status != record.Status {
		delete(t.unlistedReports, id)
		return nil
	}
	if !c.statusListed {
		return nil
	}
	delete(t.unlistedReports, id)
	listed := *record
	listed.Unlisted = false
	return c.label(listed)
}

// awaitState waits briefly until the state that was last scheduled for a check is in its file.
func (s *store) awaitState(id string) {
	if s.folder != "" {
		s.saver.awaitFile(s.path(stateFolder, id))
	}
}

// writeState writes a check's state file. Errors are logged, not returned, because the next update
// follows soon.
func (s *store) writeState(id, path string, record *stateRecord) {
	content, err := json.Marshal(record)
	if err == nil {
		err = s.writeQuick(path, content)
	}
	if err == nil {
		s.unsaved.Delete(id)
		return
	}
	if record.Expires == 0 && record.Status != health.Critical {
		// Remove the outdated file. It may hold a failure, which the next start would restore
		// although the check has recovered.
		_ = s.quickDisk.Remove(path)
	}
	if !s.isUnsaved(id) {
		s.unsaved.Store(id, true)
		s.logger.Error(logStateFile, "check", id, "error", err, detail(logStateFile))
	}
}

// isUnsaved reports whether the last write of a check's state has failed.
func (s *store) isUnsaved(id string) bool {
	_, failed := s.unsaved.Load(id)
	return failed
}

// forgetState schedules the removal of the state file of a check that was removed or replaced. The
// plan may already have deleted that file, but a result that arrived meanwhile can have written it
// again.
func (s *store) forgetState(id string) {
	if s.folder == "" {
		return
	}
	path := s.path(stateFolder, id)
	remove := func() {
		s.unsaved.Delete(id)
		if err := s.quickDisk.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.logger.Error(logStateFile, "check", id, "error", err, detail(logStateFile))
		}
	}
	s.saver.save(path, func() (write func()) { return remove })
}

// writeQuick replaces a file atomically, without syncing it to disk. The write survives a process
// crash, but not necessarily a machine crash.
func (s *store) writeQuick(path string, content []byte) error {
	f, err := s.quickDisk.OpenFile(path+temporary, os.O_CREATE|os.O_TRUNC|os.O_RDWR)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, 0)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return s.quickDisk.Rename(path+temporary, path)
}

package local

import (
	"encoding/json"
	"errors"
	"hash/fnv"
	"io/fs"
	"os"
	"strings"
	"sync"

	"github.com/muster-sd/muster/health"
)

// bootID returns a string that changes at each boot of a Linux host. It is empty if the host provides none.
func bootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}

// stateLock returns the lock that guards a check's state file.
func (s *store) stateLock(id string) *sync.Mutex {
	h := fnv.New32a()
	h.Write([]byte(id))
	return &s.states[h.Sum32()%stateLocks]
}

// saveState writes the state of a check to its file. It gets that state by calling now, which
// returns nil if there is nothing to save. now is called under the file's lock, so that the newest
// state is always written last. Errors are logged, not returned, because the next update follows
// soon.
func (s *store) saveState(id string, now func() *stateRecord) {
	if s.folder == "" {
		return
	}
	lock := s.stateLock(id)
	lock.Lock()
	defer lock.Unlock()
	record := now()
	if record == nil {
		return
	}
	content, err := json.Marshal(record)
	if err == nil {
		err = writeQuick(s.path(stateFolder, id), content)
	}
	if err == nil {
		s.unsaved.Delete(id)
		return
	}
	if record.Expires == 0 && record.Status != health.Critical {
		// Remove the outdated file. It may hold a failure, which the next start would restore
		// although the check has recovered.
		_ = os.Remove(s.path(stateFolder, id))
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

// forgetState removes the state file of a check that was removed or replaced. The plan may already
// have deleted that file, but a run that finished meanwhile can have written it again.
func (s *store) forgetState(id string) {
	if s.folder == "" {
		return
	}
	lock := s.stateLock(id)
	lock.Lock()
	defer lock.Unlock()
	s.unsaved.Delete(id)
	if err := os.Remove(s.path(stateFolder, id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.logger.Error(logStateFile, "check", id, "error", err, detail(logStateFile))
	}
}

// writeQuick replaces a file atomically, without syncing it to disk. The write survives a process
// crash, but not necessarily a machine crash.
func writeQuick(path string, content []byte) error {
	if err := os.WriteFile(path+temporary, content, 0o600); err != nil {
		return err
	}
	return os.Rename(path+temporary, path)
}

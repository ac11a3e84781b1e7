package datadir

import (
	"encoding/json"
	"io"
	"runtime"
	"time"
)

// RecordStart appends the time of this start to the lock file. [Dir.Close] empties that file, so
// earlier entries mean that the agent has crashed. RecordStart returns the times of the latest
// starts that followed a crash. The record is only used for diagnosis, so it is not synced and
// errors are ignored. A nil Dir records nothing.
func (d *Dir) RecordStart(now time.Time) (restarts []time.Time) {
	if d == nil || d.lock == nil {
		return nil
	}
	var offset int64
	if runtime.GOOS == "windows" { // the lock belongs to another handle, and forbids access to the first byte
		offset = 1
	}
	var starts []time.Time
	if json.NewDecoder(io.NewSectionReader(d.lock, offset, maxStartBytes)).Decode(&starts) != nil {
		starts = nil
	}
	starts = append(starts[max(len(starts)-maxRestarts, 0):], now)
	text, _ := json.Marshal(starts)
	_, _ = d.lock.WriteAt(text, offset)
	return starts[1:]
}

// LastStop returns when the previous agent closed the directory, or zero if that agent crashed. It
// must be called before [Dir.RecordStart].
func (d *Dir) LastStop() time.Time {
	if info, err := d.lock.Stat(); err == nil && info.Size() == 0 {
		return info.ModTime()
	}
	return time.Time{}
}

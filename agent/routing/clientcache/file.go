package clientcache

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

const (
	cacheFileName = "discovery-cache"
	// unfinishedSuffix is the name pattern of the temporary files that are written beside the cache
	// file.
	unfinishedSuffix = ".*.tmp"
)

// cacheFile schedules the saving of a cache. The caller of its methods must hold the cache's lock.
// The methods accept a nil receiver.
type cacheFile struct {
	path string
	wake chan struct{}
	stop context.CancelFunc
	done chan struct{}

	// dirty is set if results have changed since the last save. revoked is set if the file has
	// results that must no longer be served, so that it must be saved at once.
	dirty, revoked bool
	err            error
}

func (f *cacheFile) isClean() bool { return f != nil && !f.dirty }

// saveSoon schedules a save of the cache within saveInterval.
func (f *cacheFile) saveSoon() {
	if f.isClean() {
		f.dirty = true
		f.wakeUp()
	}
}

// saveNow schedules an immediate save, because the file has results that must no longer be served.
// If that save fails, the file is deleted.
func (f *cacheFile) saveNow() {
	if f != nil {
		f.revoked = true
		f.wakeUp()
	}
}

func (f *cacheFile) wakeUp() { loop.Wake(f.wake) }

// openFile loads the cache file, and starts the goroutine that saves it. An unreadable file is
// logged and ignored, so that it cannot keep the agent from starting.
func (c *Cache) openFile() {
	ctx, stop := context.WithCancel(c.ctx)
	f := &cacheFile{path: filepath.Join(c.config.Dir, cacheFileName), wake: make(chan struct{}, 1), stop: stop, done: make(chan struct{})}
	unfinished, _ := fs.Glob(os.DirFS(c.config.Dir), cacheFileName+unfinishedSuffix)
	for _, name := range unfinished {
		_ = os.Remove(filepath.Join(c.config.Dir, name))
	}
	if c.maxAge == 0 {
		f.saveNow()
	} else if saved, err := readCache(f.path, c.config.Datacenter); err == nil {
		c.load(saved)
	} else if !errors.Is(err, fs.ErrNotExist) {
		c.config.Logger.Warn("ignoring the discovery cache", "file", f.path, "error", err)
	}
	c.file = f
	go c.keepSaved(ctx)
}

// Close saves the cache for the next start.
func (c *Cache) Close() {
	if c != nil && c.file != nil {
		c.file.stop()
		<-c.file.done
		c.save()
	}
}

// keepSaved saves the cache after changes, until ctx is done. It also saves an unchanged cache
// every resaveInterval, so that the file shows how recently its entries were confirmed.
func (c *Cache) keepSaved(ctx context.Context) {
	f := c.file
	defer close(f.done)
	var saved time.Time
	for due := time.Now().Add(resaveInterval); ; {
		select {
		case <-ctx.Done():
			return
		case <-f.wake:
		case <-time.After(time.Until(due)):
			c.save()
			saved, due = time.Now(), time.Now().Add(resaveInterval)
		}
		c.mu.Lock()
		wait := time.Until(due)
		if f.revoked {
			wait = 0
		} else if f.dirty {
			wait = min(wait, max(saveDelay, saveInterval-time.Since(saved)))
		}
		c.mu.Unlock()
		due = time.Now().Add(wait)
	}
}

// save writes the cache file. If that fails, it deletes the old file. That file would miss later
// revocations, and the next start could serve a revoked token from it.
func (c *Cache) save() {
	f := c.file
	c.mu.Lock()
	saved, stopped := c.contents(), c.ctx.Err() != nil
	f.dirty, f.revoked = false, false
	c.mu.Unlock()
	// Do not save while the agent is stopping. The entries are being removed, so the file could end
	// up incomplete.
	if stopped {
		return
	}
	var err error
	if len(saved.Entries) > 0 {
		err = atomicfile.ReplaceFunc(f.path, unfinishedSuffix, saved.write, 0o600)
	}
	if err != nil || len(saved.Entries) == 0 {
		err = errors.Join(err, discardFile(f.path))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil && f.err == nil {
		c.config.Logger.Warn("cannot save the discovery cache; after a restart, this agent will need a server to answer", "file", f.path, "error", err)
	}
	f.err, f.dirty = err, f.dirty || err != nil
}

// discardFile deletes a file, or empties it if its directory is not writable.
func discardFile(path string) error {
	switch err := os.Remove(path); {
	case err == nil:
		return atomicfile.SyncFolder(filepath.Dir(path))
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return os.Truncate(path, 0)
}

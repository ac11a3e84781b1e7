// Package vfstest provides a disk that keeps synced and unsynced data apart, so that tests can
// cut its power.
package vfstest

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/muster-sd/muster/internal/sys/vfs"
)

// sectorBytes is the unit that the disk writes atomically.
const sectorBytes = 512

// Disk is a [vfs.FS] on real files that remembers how to undo each unsynced change. Files that were
// written without the Disk count as synced. The zero value is ready to use.
type Disk struct {
	// Before, if not nil, is called before each operation with its name: "create", "write",
	// "truncate", "sync", "rename", "remove" or "syncdir". An error fails the operation.
	Before func(operation string) error

	mu    sync.Mutex
	files map[string]*unsynced // the files with unsynced changes, by their current path
	// names holds the earlier contents of each path whose creation, renaming or removal has not
	// been synced, so that a power cut can undo the change.
	names map[string][]content
}

// unsynced holds what a file contained at its last sync.
type unsynced struct {
	size    int64
	sectors map[int64][]byte // the old data of the sectors written since then, by offset
	// dropped holds the offsets of the sectors whose sync has failed. As on Linux, later syncs skip
	// those sectors until they are written again.
	dropped map[int64]bool
}

// content is a saved version of a file. data omits the file's trailing zeros.
type content struct {
	exists bool
	data   []byte
	size   int64
}

// do calls d.Before for the operation, and then calls run with d.mu held, unless Before has
// returned an error.
func (d *Disk) do(operation string, run func() error) error {
	if d.Before != nil {
		if err := d.Before(operation); err != nil {
			return err
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files == nil {
		d.files, d.names = map[string]*unsynced{}, map[string][]content{}
	}
	return run()
}

// OpenFile implements [vfs.FS].
func (d *Disk) OpenFile(path string, flag int) (vfs.File, error) {
	f := &file{disk: d}
	open := func() (err error) {
		f.File, err = os.OpenFile(path, flag, 0o600)
		return err
	}
	var err error
	if flag&os.O_CREATE == 0 {
		err = open()
	} else {
		err = d.do("create", func() error { return d.changeNames(open, path) })
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Rename implements [vfs.FS].
func (d *Disk) Rename(from, to string) error {
	return d.do("rename", func() error {
		return d.changeNames(func() error {
			delete(d.files, to)
			if u := d.files[from]; u != nil {
				d.files[to] = u
				delete(d.files, from)
			}
			return os.Rename(from, to)
		}, from, to)
	})
}

// Remove implements [vfs.FS].
func (d *Disk) Remove(path string) error {
	return d.do("remove", func() error {
		return d.changeNames(func() error {
			delete(d.files, path)
			return os.Remove(path)
		}, path)
	})
}

// changeNames records the contents of paths before change replaces them.
func (d *Disk) changeNames(change func() error, paths ...string) error {
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		d.names[path] = append(d.names[path], content{err == nil, bytes.Clone(bytes.TrimRight(data, "\x00")), int64(len(data))})
	}
	return change()
}

// SyncDir implements [vfs.FS].
func (d *Disk) SyncDir(dir string) error {
	return d.do("syncdir", func() error {
		maps.DeleteFunc(d.names, func(path string, _ []content) bool { return filepath.Dir(path) == dir })
		return nil
	})
}

// Unsynced returns the paths whose content or directory entry a power cut could change.
func (d *Disk) Unsynced() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	paths := slices.AppendSeq(slices.Collect(maps.Keys(d.files)), maps.Keys(d.names))
	slices.Sort(paths)
	return slices.Compact(paths)
}

// CutPower simulates a power failure. It keeps a random subset of the unsynced sectors, size
// changes and directory changes, and undoes the others. No file may be in use.
func (d *Disk) CutPower(random *rand.Rand) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(d.files)) {
		err = errors.Join(err, d.files[path].tear(path, random))
	}
	for _, path := range slices.Sorted(maps.Keys(d.names)) {
		earlier := d.names[path]
		if i := random.IntN(len(earlier) + 1); i < len(earlier) {
			err = errors.Join(err, earlier[i].restore(path))
		}
	}
	clear(d.files)
	clear(d.names)
	return err
}

func (u *unsynced) tear(path string, random *rand.Rand) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	size, err := f.Seek(0, io.SeekEnd)
	for _, offset := range slices.Sorted(maps.Keys(u.sectors)) {
		if random.IntN(2) == 0 {
			_, failed := f.WriteAt(u.sectors[offset], offset)
			err = errors.Join(err, failed)
		}
	}
	if random.IntN(2) == 0 {
		size = u.size
	}
	return errors.Join(err, f.Truncate(size), f.Close())
}

func (c content) restore(path string) error {
	if !c.exists {
		return os.RemoveAll(path)
	}
	return errors.Join(os.WriteFile(path, c.data, 0o600), os.Truncate(path, c.size))
}

// file is an open file of a Disk. It must be closed before it is renamed.
type file struct {
	*os.File
	disk *Disk
}

// dirty returns the record of the file's unsynced changes, and creates it if necessary.
func (f *file) dirty() (*unsynced, error) {
	if u := f.disk.files[f.Name()]; u != nil {
		return u, nil
	}
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	u := &unsynced{size: info.Size(), sectors: map[int64][]byte{}, dropped: map[int64]bool{}}
	f.disk.files[f.Name()] = u
	return u, nil
}

func (f *file) WriteAt(data []byte, at int64) (n int, err error) {
	err = f.disk.do("write", func() error {
		u, err := f.dirty()
		if err != nil {
			return err
		}
		first := at / sectorBytes * sectorBytes
		old := make([]byte, (at+int64(len(data))+sectorBytes-1)/sectorBytes*sectorBytes-first)
		if _, err := f.ReadAt(old, first); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		for offset := first; len(old) > 0; offset, old = offset+sectorBytes, old[sectorBytes:] {
			if delete(u.dropped, offset); u.sectors[offset] == nil {
				u.sectors[offset] = old[:sectorBytes]
			}
		}
		n, err = f.File.WriteAt(data, at)
		return err
	})
	return n, err
}

func (f *file) Truncate(size int64) error {
	return f.disk.do("truncate", func() error {
		if _, err := f.dirty(); err != nil {
			return err
		}
		return f.File.Truncate(size)
	})
}

func (f *file) Sync() error {
	var failure error
	if f.disk.Before != nil {
		failure = f.disk.Before("sync")
	}
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	u := f.disk.files[f.Name()]
	switch {
	case u == nil:
	case failure != nil:
		for offset := range u.sectors {
			u.dropped[offset] = true
		}
	case len(u.dropped) == 0:
		delete(f.disk.files, f.Name())
	default:
		maps.DeleteFunc(u.sectors, func(offset int64, _ []byte) bool { return !u.dropped[offset] })
		info, err := f.Stat()
		if err != nil {
			return err
		}
		u.size = info.Size()
	}
	return failure
}

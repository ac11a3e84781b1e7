// Package vfs defines the file operations on which the durability of the Raft log depends, so
// that tests can replace them with a disk that loses unsynced data.
package vfs

import (
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// FS provides the operations that modify files. Its changes must be visible immediately to reads
// through package os.
type FS interface {
	// OpenFile opens a file with the flags of [os.OpenFile]. A new file is private to its owner.
	OpenFile(path string, flag int) (File, error)
	// Rename replaces a file with another one in the same directory.
	Rename(from, to string) error
	Remove(path string) error
	// SyncDir makes the creations, renames and removals in a directory durable.
	SyncDir(path string) error
}

// File is a file that is open for writing.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Truncate(size int64) error
	// Sync makes the content and size of the file durable.
	Sync() error
}

// OS is the operating system's [FS].
type OS struct{}

// OpenFile implements [FS].
func (OS) OpenFile(path string, flag int) (File, error) {
	file, err := os.OpenFile(path, flag, 0o600)
	if err != nil {
		return nil, err
	}
	return osFile{file}, nil
}

// Rename implements [FS].
func (OS) Rename(from, to string) error { return os.Rename(from, to) }

// Remove implements [FS].
func (OS) Remove(path string) error { return os.Remove(path) }

// SyncDir implements [FS].
func (OS) SyncDir(path string) error { return atomicfile.SyncFolder(path) }

type osFile struct{ *os.File }

func (f osFile) Sync() error { return syncData(f.File) }

// OrOS returns fs, or [OS] if fs is nil.
func OrOS(fs FS) FS {
	if fs == nil {
		return OS{}
	}
	return fs
}

// Replace replaces the content of a file atomically and durably. A crash can leave a temporary
// file behind, whose name is that of the file followed by a period and a suffix.
func Replace(fs FS, path string, data []byte) error {
	temporary := path + "." + rand.Text() + ".new"
	file, err := fs.OpenFile(temporary, os.O_CREATE|os.O_EXCL|os.O_RDWR)
	if err != nil {
		return err
	}
	if _, err = file.WriteAt(data, 0); err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err == nil {
		err = fs.Rename(temporary, path)
	}
	if err != nil {
		_ = fs.Remove(temporary)
		return err
	}
	return fs.SyncDir(filepath.Dir(path))
}

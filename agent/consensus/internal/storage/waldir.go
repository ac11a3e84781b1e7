package storage

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/muster-sd/muster/internal/sys/errno"
	"github.com/muster-sd/muster/internal/sys/vfs"
)

// walDir is the log directory, which holds the segment files and a manifest that lists them. It
// replaces two parts of raft-wal. The library's metadata store is a second bolt file, which can
// cause a panic when it is corrupt. The library's file layer cannot tell a lost segment from one
// that was never created.
type walDir struct {
	fs  vfs.FS
	dir string
	// size is the segment size at which the log rotates.
	size int64
	// before is the fault injection hook Options.BeforeChange. It may be nil.
	before func(change string) error
}

var (
	_ types.MetaStore = walDir{}
	_ types.VFS       = walDir{}
)

// walDirName is the name of the log directory inside the Raft directory.
const walDirName = "wal"

// manifestFile lists the segments: one line with a checksum, then one line of JSON.
const manifestFile = "segments"

// manifest is the content of manifestFile.
type manifest struct {
	types.PersistentState
	// Confirmed is the last index at a clean shutdown, or zero.
	Confirmed uint64 `json:",omitempty"`
}

// beforeChange calls the fault injection hook, if there is one.
func (f walDir) beforeChange(what string) error {
	if f.before == nil {
		return nil
	}
	return f.before(what)
}

// path returns the path of a segment.
func (f walDir) path(info types.SegmentInfo) string {
	return filepath.Join(f.dir, segment.FileName(info))
}

// Load reads the manifest for the library.
func (f walDir) Load(string) (types.PersistentState, error) {
	list, err := f.list()
	if errors.Is(err, fs.ErrNotExist) {
		err = nil // a new log has no manifest yet
	}
	return list.PersistentState, err
}

// list reads and verifies the manifest.
func (f walDir) list() (list manifest, err error) {
	path := filepath.Join(f.dir, manifestFile)
	data, err := ReadFile(path, maxManifestBytes)
	if err != nil {
		return list, &fileError{path, err}
	}
	sum, text, _ := bytes.Cut(data, []byte("\n"))
	if string(sum) != manifestSum(text) {
		return list, &fileError{path, errChecksum}
	}
	if err := json.Unmarshal(text, &list); err != nil {
		return list, &fileError{path, err}
	}
	return list, nil
}

func manifestSum(text []byte) string { return fmt.Sprintf("%08x", crc32.Checksum(text, castagnoli)) }

// CommitState replaces the manifest. It creates the file of a new segment first, so a
// listed segment without a file is known to be lost.
func (f walDir) CommitState(list types.PersistentState) error {
	if len(list.Segments) > 0 {
		if err := f.createSegment(list.Segments[len(list.Segments)-1]); err != nil {
			return fmt.Errorf("cannot create a Raft log segment: %w", err)
		}
	}
	return f.write(manifest{PersistentState: list})
}

// write replaces the manifest atomically.
func (f walDir) write(list manifest) error {
	text, err := json.Marshal(list)
	if err != nil {
		return err
	}
	if err := f.beforeChange("list segments"); err != nil {
		return err
	}
	return vfs.Replace(f.fs, filepath.Join(f.dir, manifestFile), slices.Concat([]byte(manifestSum(text)), []byte("\n"), text))
}

// confirm records in the manifest that the log reaches at least the index last. The record lasts
// until the manifest is next replaced. Without it, the next start could not tell lost entries at
// the end of the log from a torn write.
func (f walDir) confirm(last uint64) error {
	list, err := f.list()
	if err != nil || list.Confirmed == last {
		return err
	}
	list.Confirmed = last
	return f.write(list)
}

// createSegment creates the file of a segment unless it exists.
func (f walDir) createSegment(info types.SegmentInfo) (err error) {
	if _, err := os.Stat(f.path(info)); err == nil {
		return nil
	}
	if err := f.beforeChange("make segment"); err != nil {
		return err
	}
	file, err := f.fs.OpenFile(f.path(info), os.O_CREATE|os.O_EXCL|os.O_RDWR)
	if err != nil {
		return err
	}
	if err = errors.Join(file.Truncate(int64(info.SizeLimit)), file.Sync(), file.Close(), f.fs.SyncDir(f.dir)); err != nil {
		_ = f.fs.Remove(f.path(info))
	}
	return err
}

// GetStable is not supported: the term and vote are in raft.db.
func (walDir) GetStable([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }

// SetStable is not supported.
func (walDir) SetStable(_, _ []byte) error { return errors.ErrUnsupported }

// Close has nothing to close.
func (walDir) Close() error { return nil }

// ListDir returns the file names in the directory.
func (f walDir) ListDir(string) ([]string, error) {
	entries, err := os.ReadDir(f.dir)
	var names []string
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names, err
}

// Create opens the file of a new segment, which CommitState has created.
func (f walDir) Create(_, name string, _ uint64) (types.WritableFile, error) {
	return f.OpenWriter("", name)
}

// Delete removes a segment. If a crash undoes the removal, repair removes it again.
func (f walDir) Delete(_, name string) error {
	if err := f.beforeChange("remove segment"); err != nil {
		return err
	}
	return f.fs.Remove(filepath.Join(f.dir, name))
}

// OpenReader opens a segment for reading.
func (f walDir) OpenReader(_, name string) (types.ReadableFile, error) {
	return os.Open(filepath.Join(f.dir, name))
}

// OpenWriter opens a segment for writing.
func (f walDir) OpenWriter(_, name string) (types.WritableFile, error) {
	file, err := f.fs.OpenFile(filepath.Join(f.dir, name), os.O_RDWR)
	if err != nil {
		return nil, err
	}
	return &segmentFile{File: file, directory: f}, nil
}

// segmentFile is a segment that is written to.
type segmentFile struct {
	vfs.File
	directory walDir
	// reserved is the offset up to which disk blocks are known to be allocated.
	reserved int64
}

// WriteAt writes data and preallocates the blocks after it. Syncing a write to allocated
// blocks does not have to wait for the file system's journal.
func (f *segmentFile) WriteAt(data []byte, at int64) (int, error) {
	if err := f.directory.beforeChange("write"); err != nil {
		return 0, err
	}
	n, err := f.File.WriteAt(data, at)
	if end := at + int64(n); err == nil && end > f.reserved && end < f.directory.size {
		// Ignore a failed preallocation, which only makes later syncs slower.
		reserved, _ := f.File.WriteAt(make([]byte, min(preallocateBytes, f.directory.size-end)), end)
		f.reserved = end + int64(reserved)
	}
	return n, err
}

// Sync flushes the written data to disk.
func (f *segmentFile) Sync() error {
	if err := f.directory.beforeChange("flush"); err != nil {
		return err
	}
	return f.File.Sync()
}

// read passes every stored entry to visit. It returns the manifest, and the end of the valid data
// in the last segment.
func (f walDir) read(visit func(index uint64, value []byte) error) (list manifest, end segmentEnd, err error) {
	if list, err = f.list(); err != nil {
		return list, end, err
	}
	if err := f.checkNames(list); err != nil {
		return list, end, err
	}
	var buffer []byte
	next := uint64(0)
	for i, info := range list.Segments {
		if i > 0 && info.BaseIndex != next {
			return list, end, &fileError{filepath.Join(f.dir, manifestFile), fmt.Errorf("entry %d comes after entry %d", info.BaseIndex, next-1)}
		}
		path := f.path(info)
		if end, err = readSegmentFile(path, &buffer, info, math.MaxUint64, visit); err != nil {
			return list, end, &fileError{path, err}
		}
		next = info.MaxIndex + 1
		if i+1 < len(list.Segments) {
			continue
		}
		if next = max(info.BaseIndex, end.last+1); next <= list.Confirmed {
			return list, end, &fileError{path, fmt.Errorf("entry %d cannot be read: it is missing from the segment", next)}
		}
	}
	return list, end, nil
}

// scan validates the log of the Raft directory dir without changing it. The caller
// must call repair before it opens the log.
func (f walDir) scan(dir string, check func([]byte) error) (scanned *scan, repair func(hclog.Logger) error, err error) {
	if scanned, err = scanAfterSnapshot(dir, check); err != nil {
		return nil, nil, err
	}
	list, end, err := f.read(scanned.stored)
	err = scanned.finish(err)
	inFile, isInFile := errors.AsType[*fileError](err)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil, nil, fmt.Errorf("cannot open the Raft log: %w", err)
	case isInFile:
		return nil, nil, damaged(inFile.path, dir, inFile.error)
	case err != nil:
		return nil, nil, damaged(f.dir, dir, err)
	}
	return scanned, func(logger hclog.Logger) error {
		if end.written > end.end {
			tail := list.Segments[len(list.Segments)-1]
			logger.Warn("discarding an unreadable write at the end of the Raft log; this is expected after a crash during a write, "+
				"but if the disk corrupted the data, this server has lost entries that it acknowledged",
				"path", f.path(tail), "first_index", max(tail.BaseIndex, end.last+1), "bytes", end.written-end.end)
		}
		return f.repair(list.PersistentState, end)
	}, nil
}

// checkNames rejects files that do not belong to the log.
func (f walDir) checkNames(list manifest) error {
	names, err := f.ListDir(f.dir)
	if err != nil {
		return fmt.Errorf("cannot read the Raft log directory: %w", err)
	}
	for _, name := range names {
		var info types.SegmentInfo
		_, err := fmt.Sscanf(name, "%020d-%016x"+segmentSuffix, &info.BaseIndex, &info.ID)
		// Accept every segment ID up to the next one. A segment that was being created has the next
		// ID, and compacted segments may not have been removed yet.
		ours := err == nil && segment.FileName(info) == name && info.ID <= list.NextSegmentID
		if !ours && name != manifestFile && !strings.HasPrefix(name, manifestFile+".") {
			return &fileError{filepath.Join(f.dir, name), errors.New("it is not a part of this log; move it elsewhere")}
		}
	}
	return nil
}

// repair prepares a scanned directory for the library. It removes unlisted segments, completes an
// interrupted switch to a new segment, and zeroes the remains of a torn or failed write. The
// library verifies only the last checksum, so it could mistake such remains for a valid batch.
func (f walDir) repair(list types.PersistentState, last segmentEnd) error {
	if err := f.removeUnlisted(list); err != nil || len(list.Segments) == 0 {
		return err
	}
	info := &list.Segments[len(list.Segments)-1]
	if last.written > last.end {
		if err := f.clear(*info, last); err != nil {
			return err
		}
	}
	if !info.SealTime.IsZero() {
		return nil
	}
	if err := f.persist(*info, last); err != nil || last.index == 0 {
		return err
	}
	info.SealTime, info.MaxIndex, info.IndexStart = time.Now(), last.last, uint64(last.index)
	next := types.SegmentInfo{
		ID: list.NextSegmentID, BaseIndex: last.last + 1, MinIndex: last.last + 1,
		Codec: info.Codec, CreateTime: info.SealTime, SizeLimit: uint32(f.size),
	}
	return f.CommitState(types.PersistentState{NextSegmentID: next.ID + 1, Segments: append(list.Segments, next)})
}

// removeUnlisted removes segments that are not in the manifest, and unfinished manifests.
func (f walDir) removeUnlisted(list types.PersistentState) error {
	names, err := f.ListDir("")
	if err != nil {
		return err
	}
	for _, name := range names {
		listed := slices.ContainsFunc(list.Segments, func(info types.SegmentInfo) bool { return segment.FileName(info) == name })
		if (strings.HasSuffix(name, segmentSuffix) && !listed) || (strings.HasPrefix(name, manifestFile+".") && strings.HasSuffix(name, ".new")) {
			err = errors.Join(err, f.Delete("", name))
		}
	}
	return err
}

// clear zeroes everything after the last valid batch of a segment. Otherwise the next append might
// overwrite only a part of a failed one, and after a crash the log could contain entries of an
// older term after those of a newer one.
func (f walDir) clear(info types.SegmentInfo, last segmentEnd) error {
	if err := f.beforeChange("clear"); err != nil {
		return err
	}
	file, err := f.fs.OpenFile(f.path(info), os.O_RDWR)
	if err != nil {
		return err
	}
	_, err = file.WriteAt(make([]byte, last.written-last.end), int64(last.end))
	return errors.Join(err, file.Sync(), file.Close())
}

// persist makes the last batch of a segment durable. After a crash of the process or a failed sync,
// that batch may be only in the page cache. A failed sync also marks the pages as clean, so persist
// writes the batch again before it syncs.
func (f walDir) persist(info types.SegmentInfo, last segmentEnd) error {
	file, err := f.fs.OpenFile(f.path(info), os.O_RDWR)
	if err != nil {
		return err
	}
	batch := make([]byte, last.end-last.begin)
	if _, err = file.ReadAt(batch, int64(last.begin)); err == nil {
		_, err = file.WriteAt(batch, int64(last.begin))
	}
	if errors.Is(err, errno.DiskFull) && last.index == 0 {
		// Ignore a full disk. On a copy-on-write file system, even overwriting needs free space,
		// and a server must be able to start on a full disk.
		err = nil
	}
	return errors.Join(err, file.Sync(), file.Close())
}

// fileError is an error about a file of the log.
type fileError struct {
	path string
	error
}

func (e *fileError) Unwrap() error { return e.error }

package logging

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/files"
)

// FileConfig says where the log file is, and when it is rotated.
type FileConfig struct {
	// Path is the file. Its folder must exist.
	Path string
	// MaxBytes is the size at which the file is rotated. Zero or below is no limit.
	MaxBytes int64
	// MaxAge is how long after its opening the file is rotated. Zero or below is no
	// limit.
	MaxAge time.Duration
	// JSON is whether the log has one object on each line.
	JSON bool
	// MaxFiles is how many rotated files are kept: zero keeps all, below zero none.
	MaxFiles int
}

// rotatedFile is a log file that is rotated. The old file gets the time into its
// name: agent.log becomes agent-1700000000000000000.log.
type rotatedFile struct {
	cfg     FileConfig
	private bool // see OpenPrivate

	mu     sync.Mutex
	path   string // where links led when the file was opened
	file   *os.File
	size   int64
	opened time.Time
	failed time.Time // when rotating failed last
}

// OpenFile opens the log file, and appends to it if it exists. It is created again if it is moved.
// A path that leads to a device or a pipe is written to as it is, and never rotated.
func OpenFile(cfg FileConfig) (io.WriteCloser, error) {
	var log io.WriteCloser
	place, err := files.Find(cfg.Path)
	switch {
	case err != nil:
	case place.Stream:
		log, err = openStream(cfg)
	default:
		file := &rotatedFile{cfg: cfg}
		log, err = file, file.open()
	}
	if err != nil {
		return nil, fmt.Errorf("cannot open the log file (see log_file): %w", err)
	}
	return log, nil
}

// open opens the file that the path leads to now.
func (l *rotatedFile) open() error {
	place, err := files.Find(l.cfg.Path)
	if err != nil {
		return err
	}
	if place.Stream { // since the agent started
		return fmt.Errorf("%s is no longer a regular file", l.cfg.Path)
	}
	mode := fs.FileMode(0o640)
	if l.private {
		mode = privateMode
	}
	f, err := openRenamable(place.Path, mode)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil && l.private && info.Mode().Perm() != mode {
		err = f.Chmod(mode)
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	l.path, l.file, l.size, l.opened = place.Path, f, info.Size(), time.Now()
	return nil
}

// openRenamable opens a file for appending, such that it can be renamed while it is open. Windows
// requires FILE_SHARE_DELETE for that, which [os.Root] sets and [os.OpenFile] does not.
func openRenamable(path string, mode fs.FileMode) (*os.File, error) {
	const flags = os.O_CREATE | os.O_WRONLY | os.O_APPEND
	if runtime.GOOS != "windows" {
		return os.OpenFile(path, flags, mode)
	}
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.OpenFile(filepath.Base(path), flags, mode)
}

// Write writes one message. It rotates the file first if that is due, and goes on
// with the old file if rotating fails.
func (l *rotatedFile) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return 0, os.ErrClosed
	}
	var failure error
	if l.moved() {
		// The old file may be deleted, so a private log reports the line as lost. Other logs continue there.
		if err := l.reopen(); err != nil && l.private {
			return 0, err
		}
	}
	if l.due() {
		if failure = l.rotate(); failure != nil {
			l.failed = time.Now()
		}
	}
	n, err := l.file.Write(b)
	if err != nil && l.private {
		var dropErr error
		n, dropErr = l.dropPartialLine(b[:n])
		err = errors.Join(err, dropErr)
	}
	return n, errors.Join(failure, err)
}

// moved reports whether another program, such as logrotate, has renamed or deleted the open file.
// It also updates the size, because the file may have been truncated instead.
func (l *rotatedFile) moved() bool {
	open, err := l.file.Stat()
	if err != nil {
		return true
	}
	l.size = open.Size()
	named, err := os.Stat(l.path)
	return errors.Is(err, fs.ErrNotExist) || (err == nil && !os.SameFile(named, open))
}

// reopen replaces the open file with the one at the configured path.
func (l *rotatedFile) reopen() error {
	old := l.file
	if err := l.open(); err != nil {
		return fmt.Errorf("cannot open the log file again: %w", err)
	}
	return old.Close()
}

// due reports whether the file has reached a limit.
func (l *rotatedFile) due() bool {
	if l.size == 0 || (!l.failed.IsZero() && time.Since(l.failed) < rotateRetry) {
		return false
	}
	return (l.cfg.MaxBytes > 0 && l.size >= l.cfg.MaxBytes) || (l.cfg.MaxAge > 0 && time.Since(l.opened) >= l.cfg.MaxAge)
}

// rotate renames the file and opens a new one. The old one stays open until then,
// so there is always a file to write to. If the path is a link, the file that it
// leads to is renamed, and the link stays.
func (l *rotatedFile) rotate() error {
	if about, err := os.Lstat(l.path); err == nil && !about.Mode().IsRegular() {
		return fmt.Errorf("cannot rotate the log file: %s is no longer a regular file", l.path)
	}
	folder, base, ext := l.parts()
	archived := filepath.Join(folder, base+"-"+strconv.FormatInt(time.Now().UnixNano(), 10)+ext)
	path := l.path
	err := os.Rename(path, archived)
	moved := err == nil
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // something else moved it
		return fmt.Errorf("cannot rotate the log file: %w", err)
	}
	old := l.file
	if err := l.open(); err != nil {
		if moved {
			err = errors.Join(err, os.Rename(archived, path))
		}
		return fmt.Errorf("cannot rotate the log file: %w", err)
	}
	return errors.Join(old.Close(), l.prune())
}

// parts returns the folder of the file, its name without the extension, and the
// extension that rotated files get.
func (l *rotatedFile) parts() (folder, base, ext string) {
	folder, name := filepath.Split(l.path)
	ext = filepath.Ext(name)
	base = strings.TrimSuffix(name, ext)
	if ext == "" {
		ext = ".log"
	}
	return folder, base, ext
}

// prune removes the oldest rotated files beyond MaxFiles.
func (l *rotatedFile) prune() error {
	if l.cfg.MaxFiles == 0 {
		return nil
	}
	folder, base, ext := l.parts()
	entries, err := os.ReadDir(filepath.Clean(folder))
	if err != nil {
		return fmt.Errorf("cannot find old log files: %w", err)
	}
	var times []int64
	for _, e := range entries {
		digits, ok := strings.CutPrefix(e.Name(), base+"-")
		digits, ok2 := strings.CutSuffix(digits, ext)
		if nanos, err := strconv.ParseInt(digits, 10, 64); ok && ok2 && err == nil && strconv.FormatInt(nanos, 10) == digits && nanos > 0 {
			times = append(times, nanos)
		}
	}
	slices.Sort(times)
	for _, nanos := range times[:max(0, len(times)-max(0, l.cfg.MaxFiles))] {
		err = errors.Join(err, os.Remove(filepath.Join(folder, base+"-"+strconv.FormatInt(nanos, 10)+ext)))
	}
	return err
}

// Close closes the file. Later writes fail.
func (l *rotatedFile) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return nil
	}
	f := l.file
	l.file = nil
	return f.Close()
}

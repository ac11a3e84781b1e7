package logging

import (
	"cmp"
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

	"github.com/muster-sd/muster/internal/sys/atomicfile"
	"github.com/muster-sd/muster/internal/sys/private"
)

// FileConfig says where the log file is, and when it is rotated.
type FileConfig struct {
	// Path is the path of the log file. Its directory must exist.
	Path string
	// MaxBytes is the size at which the file is rotated. Zero or less disables rotation by size.
	MaxBytes int64
	// MaxAge is how long the file stays open before it is rotated. Zero or less disables rotation
	// by age.
	MaxAge time.Duration
	// JSON is true if each line of the log is a JSON object.
	JSON bool
	// MaxFiles is the number of rotated files to keep. Zero keeps all of them, and a negative value
	// keeps none.
	MaxFiles int
}

// rotatedFile is a log file that is rotated by size or age. Rotation adds a timestamp to the old
// file's name: agent.log becomes agent-1700000000000000000.log.
type rotatedFile struct {
	cfg     FileConfig
	private bool // see OpenPrivate

	mu     sync.Mutex
	path   string // cfg.Path with symlinks resolved, as of the last open
	file   *os.File
	size   int64
	opened time.Time
	failed time.Time // time of the last failed rotation
}

// OpenFile opens the log file for appending. If another program moves or deletes the file, the
// writer creates it again. If the path names a device or a pipe, the writer is a [Queue] that
// never rotates it.
func OpenFile(cfg FileConfig) (io.WriteCloser, error) {
	var log io.WriteCloser
	place, err := atomicfile.Find(cfg.Path)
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

// OpenQueuedFile is like [OpenFile], but also puts a [Queue] in front of a regular file, whose disk
// can hang. Closing the queue closes the file.
func OpenQueuedFile(cfg FileConfig) (*Queue, error) {
	log, err := OpenFile(cfg)
	if err != nil {
		return nil, err
	}
	if q, ok := log.(*Queue); ok { // a device or a pipe
		return q, nil
	}
	return queueFile(log, cfg), nil
}

// queueFile returns a queue that writes to the log file, and closes it at the end.
func queueFile(file io.WriteCloser, cfg FileConfig) *Queue {
	q := NewQueue("log_file", file, cfg.JSON)
	q.end = func() { _ = file.Close() } // an error could only be reported to this very log
	return q
}

// open resolves the configured path again, and opens or creates the file there.
func (l *rotatedFile) open() error {
	place, err := atomicfile.Find(l.cfg.Path)
	if err != nil {
		return err
	}
	if place.Stream { // the file was replaced since the agent started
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
	if mode == privateMode { // os.Root would give a new file the access list of its directory
		if created, err := private.Create(path, mode); err == nil {
			_ = created.Close()
		} else if !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
	}
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.OpenFile(filepath.Base(path), flags, mode)
}

// Write writes one message. It first rotates the file if a limit has been reached. If rotation
// fails, it keeps writing to the old file.
func (l *rotatedFile) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return 0, os.ErrClosed
	}
	var failure error
	if l.moved() {
		// If the file cannot be reopened, an ordinary log keeps writing to the old file. A private
		// log returns an error instead, because the old file may have been deleted, and the line
		// would be lost unnoticed.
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

// due reports whether the file has reached its size or age limit, and should be rotated now.
func (l *rotatedFile) due() bool {
	if l.size == 0 || (!l.failed.IsZero() && time.Since(l.failed) < rotateRetry) {
		return false
	}
	return (l.cfg.MaxBytes > 0 && l.size >= l.cfg.MaxBytes) || (l.cfg.MaxAge > 0 && time.Since(l.opened) >= l.cfg.MaxAge)
}

// rotate renames the log file and opens a new one. The old file stays open until the new one is
// ready, so there is always a file to write to. If the configured path is a symlink, its target is
// renamed and the link stays.
func (l *rotatedFile) rotate() error {
	if about, err := os.Lstat(l.path); err == nil && !about.Mode().IsRegular() {
		return fmt.Errorf("cannot rotate the log file: %s is no longer a regular file", l.path)
	}
	folder, base, ext := l.parts()
	archived := filepath.Join(folder, base+"-"+strconv.FormatInt(time.Now().UnixNano(), 10)+ext)
	path := l.path
	err := os.Rename(path, archived)
	moved := err == nil
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a missing file was moved by another program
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

// parts splits the log file's path into its directory, its name without the extension, and the
// extension for rotated files, which defaults to ".log".
func (l *rotatedFile) parts() (folder, base, ext string) {
	folder, name := filepath.Split(l.path)
	ext = filepath.Ext(name)
	base = strings.TrimSuffix(name, ext)
	return folder, base, cmp.Or(ext, ".log")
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

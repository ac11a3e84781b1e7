package logging

import (
	"bufio"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/testenv"
)

// written returns the names and contents of the files in a directory, oldest first. Timestamps are
// removed from the names.
func written(t *testing.T, folder string) string {
	t.Helper()
	entries, err := os.ReadDir(folder)
	if err != nil {
		t.Fatal(err)
	}
	digits := regexp.MustCompile(`-\d{18,19}`)
	var out []string
	for _, e := range entries {
		if e.IsDir() {
			out = append(out, e.Name())
			continue
		}
		content, err := os.ReadFile(filepath.Join(folder, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, digits.ReplaceAllString(e.Name(), "-N")+"="+string(content))
	}
	return strings.Join(out, " ")
}

func TestLogFilesAreRotated(t *testing.T) {
	for _, c := range []struct {
		name   string
		cfg    FileConfig
		before map[string]string
		want   string
	}{
		{"never", FileConfig{Path: "a.log"}, nil, "a.log=1234567"},
		{"by size", FileConfig{Path: "a.log", MaxBytes: 3}, nil, "a-N.log=123 a-N.log=456 a.log=7"},
		{"by age", FileConfig{Path: "a.log", MaxAge: 4 * time.Second}, nil, "a-N.log=1234 a.log=567"},
		{"by both", FileConfig{Path: "a.log", MaxAge: 4 * time.Second, MaxBytes: 3}, nil, "a-N.log=123 a-N.log=456 a.log=7"},
		{"two are kept", FileConfig{Path: "a.log", MaxBytes: 1, MaxFiles: 2}, nil, "a-N.log=5 a-N.log=6 a.log=7"},
		{"none is kept", FileConfig{Path: "a.log", MaxBytes: 3, MaxFiles: -1}, nil, "a.log=7"},
		{"a name without an end", FileConfig{Path: "a", MaxBytes: 6}, nil, "a=7 a-N.log=123456"},
		{"a name with two", FileConfig{Path: "a.b.txt", MaxBytes: 6}, nil, "a.b-N.txt=123456 a.b.txt=7"},
		{"what was there is gone on with", FileConfig{Path: "a.log", MaxBytes: 6}, map[string]string{"a.log": "xyz"}, "a-N.log=xyz123 a.log=4567"},
		{"what was there is too large", FileConfig{Path: "a.log", MaxBytes: 3}, map[string]string{"a.log": "vwxyz"}, "a-N.log=123 a-N.log=456 a-N.log=vwxyz a.log=7"},
		{"others stay", FileConfig{Path: "a.log", MaxBytes: 4, MaxFiles: -1},
			map[string]string{"a-.log": "", "a-x.log": "", "a--5.log": "", "a-05.log": "", "a-5.txt": "", "aa-5.log": "", "a-5.log": "old"},
			"a--5.log= a-.log= a-05.log= a-5.txt= a-x.log= a.log=567 aa-5.log="},
	} {
		t.Run(c.name, func(t *testing.T) {
			folder := t.TempDir()
			for name, content := range c.before {
				if err := os.WriteFile(filepath.Join(folder, name), []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Test(t, func(t *testing.T) {
				c.cfg.Path = filepath.Join(folder, c.cfg.Path)
				l, err := OpenFile(c.cfg)
				if err != nil {
					t.Fatal(err)
				}
				for _, text := range "1234567" {
					if _, err := l.Write([]byte(string(text))); err != nil {
						t.Error(err)
					}
					time.Sleep(time.Second)
				}
				for range 2 {
					if err := l.Close(); err != nil {
						t.Error(err)
					}
				}
				if _, err := l.Write([]byte("8")); !errors.Is(err, os.ErrClosed) {
					t.Errorf("after the end: %v", err)
				}
			})
			got, want := strings.Fields(written(t, folder)), strings.Fields(c.want)
			slices.Sort(got)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

// If rotation fails, writing continues in the old file, and rotation is retried later.
func TestALogFileThatCannotBeRotated(t *testing.T) {
	folder := filepath.Join(t.TempDir(), "logs")
	path := filepath.Join(folder, "a.log")
	kept := folder + ".kept"
	if err := os.Mkdir(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		l, err := OpenFile(FileConfig{Path: path, MaxBytes: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		write := func(text string, fails bool) {
			t.Helper()
			if _, err := l.Write([]byte(text)); (err != nil) != fails {
				t.Errorf("%s: %v", text, err)
			}
		}
		write("1", false)
		// After the log's directory has been moved away, rotation fails, but writes still reach the
		// open file.
		if err := os.Rename(folder, kept); err != nil {
			t.Fatal(err)
		}
		write("2", true)
		write("3", false)
		if err := os.Mkdir(folder, 0o700); err != nil {
			t.Fatal(err)
		}
		time.Sleep(rotateRetry)
		write("4", false)
		// If another program renames the log file, the writer creates a new file at the configured
		// path.
		if err := os.Rename(path, path+".1"); err != nil {
			t.Fatal(err)
		}
		write("5", false)
		// If a directory has taken the place of the log file, rotation fails and leaves the
		// directory alone.
		if err := errors.Join(os.Remove(path), os.Mkdir(filepath.Join(folder, "x"), 0o700), os.Rename(filepath.Join(folder, "x"), path)); err != nil {
			t.Fatal(err)
		}
		write("6", true)
	})
	if got := written(t, kept) + " " + written(t, folder); got != "a.log=123 a.log a.log.1=4" {
		t.Errorf("got %s", got)
	}
}

// If the log file is a symlink, its target is rotated in the target's directory, and the link
// stays.
func TestLogFileBehindALink(t *testing.T) {
	folder := t.TempDir()
	link := filepath.Join(folder, "a.log")
	if err := errors.Join(os.Mkdir(filepath.Join(folder, "far"), 0o700), os.Symlink("far/b.log", link)); err != nil {
		t.Fatal(err)
	}
	l, err := OpenFile(FileConfig{Path: link, MaxBytes: 2, MaxFiles: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, text := range "1234567" {
		if _, err := l.Write([]byte(string(text))); err != nil {
			t.Error(err)
		}
	}
	if got := written(t, filepath.Join(folder, "far")); got != "b-N.log=56 b.log=7" {
		t.Errorf("the folder behind the link has %s", got)
	}
	if target, err := os.Readlink(link); target != "far/b.log" {
		t.Errorf("the link leads to %q, %v", target, err)
	}
}

// Writing the log to a pipe never blocks, whether or not the pipe has a reader.
func TestLogIntoAPipe(t *testing.T) {
	testenv.Long(t)
	path := filepath.Join(t.TempDir(), "pipe")
	testenv.Mkfifo(t, path)
	l, err := OpenFile(FileConfig{Path: path, MaxBytes: 1, MaxAge: 1})
	if err != nil {
		t.Fatal(err)
	}
	write := func(text string) {
		t.Helper()
		if n, err := l.Write([]byte(text)); n != len(text) || err != nil {
			t.Errorf("%d of %d bytes, %v", n, len(text), err)
		}
	}
	write("nobody reads this\n")
	// Two readers open the pipe, one after the other. Each must receive a line.
	for _, reader := range []string{"one", "two"} {
		got := make(chan error, 1)
		go func() {
			file, err := os.Open(path) // blocks until the pipe has a writer
			if err == nil {
				_, err = bufio.NewReader(file).ReadString('\n')
				err = errors.Join(err, file.Close())
			}
			got <- err
		}()
		for reading := true; reading; {
			write(reader + "\n") // this write makes the log notice the reader
			select {
			case err := <-got:
				if reading = false; err != nil {
					t.Errorf("%s: %v", reader, err)
				}
			case <-time.After(time.Millisecond):
			}
		}
	}
	// A third reader opens the pipe but never reads, while the log gets more lines than the pipe
	// and the queue can hold.
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for range 2 * maxQueuedBytes / 1000 {
		write(strings.Repeat("x", 999) + "\n")
	}
	for range 2 {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
	if about, err := os.Lstat(path); err != nil || about.Mode().Type() != os.ModeNamedPipe {
		t.Errorf("the pipe is %v, %v", about, err)
	}
	if entries, err := os.ReadDir(filepath.Dir(path)); err != nil || len(entries) != 1 {
		t.Errorf("beside it there is %v, %v", entries, err)
	}
}

func TestDroppedLinesAreLogged(t *testing.T) {
	if got := string(droppedLine(3, false)); !strings.HasSuffix(got, " [WARN]  agent: "+PhraseLinesDropped+": lines=3\n") {
		t.Errorf("got %q", got)
	}
	if got := string(droppedLine(3, true)); !strings.HasPrefix(got, "{") || !strings.Contains(got, `"lines":3`) || !strings.HasSuffix(got, "}\n") {
		t.Errorf("got %q", got)
	}
}

func TestLogFilesThatCannotBeOpened(t *testing.T) {
	folder := t.TempDir()
	for _, path := range []string{folder, filepath.Join(folder, "none", "a.log")} {
		if _, err := OpenFile(FileConfig{Path: path}); err == nil || !strings.Contains(err.Error(), "log_file") {
			t.Errorf("%s: %v", path, err)
		}
	}
	l, err := OpenFile(FileConfig{Path: filepath.Join(folder, "a.log")})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if info, err := os.Stat(filepath.Join(folder, "a.log")); err != nil || info.Mode().Perm()&^0o640 != 0 {
		t.Errorf("the mode is %v, %v", info.Mode(), err)
	}
}

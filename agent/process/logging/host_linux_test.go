package logging

import (
	"bufio"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRotationByAnotherProgram(t *testing.T) {
	for mode, rotate := range map[string]func(path string) error{
		"create": func(path string) error {
			return errors.Join(os.Rename(path, path+".1"), os.WriteFile(path, nil, 0o600))
		},
		"nocreate":     func(path string) error { return os.Rename(path, path+".1") },
		"copytruncate": func(path string) error { return os.Truncate(path, 0) },
	} {
		path := filepath.Join(t.TempDir(), "muster.log")
		log, err := OpenFile(FileConfig{Path: path, MaxBytes: 8})
		succeed(t, err)
		io.WriteString(log, "one\n")
		succeed(t, rotate(path))
		io.WriteString(log, "two\n")
		io.WriteString(log, "three\n")
		succeed(t, log.Close())
		if text, _ := os.ReadFile(path); string(text) != "two\nthree\n" {
			t.Errorf("%s: the new file has %q", mode, text)
		}
	}
}

func TestPrivatePipeWaitsForEachReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "pipe")
		succeed(t, syscall.Mkfifo(path, 0o600))
		log, err := OpenPrivate(FileConfig{Path: path})
		succeed(t, err)
		result := make(chan error, 1)
		write := func(line string) {
			_, err := io.WriteString(log, line)
			result <- err
		}
		for _, reader := range []string{"late\n", "restarted\n", "with a new pipe\n"} {
			go write(reader)
			if reader == "with a new pipe\n" {
				succeed(t, os.Remove(path))
				time.Sleep(time.Second)
				succeed(t, syscall.Mkfifo(path, 0o600))
			}
			time.Sleep(time.Second)
			pipe, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
			succeed(t, err)
			succeed(t, <-result)
			if got, err := bufio.NewReader(pipe).ReadString('\n'); got != reader {
				t.Errorf("got %q, %v, want %q", got, err, reader)
			}
			pipe.Close()
		}
		go write("unread\n")
		time.Sleep(time.Second)
		succeed(t, log.Close())
		if err := <-result; !errors.Is(err, os.ErrClosed) {
			t.Errorf("the waiting write ended with %v", err)
		}
	})
}

func TestStandardErrorIsASocket(t *testing.T) {
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	succeed(t, err)
	ours, collector := os.NewFile(uintptr(ends[0]), ""), os.NewFile(uintptr(ends[1]), "")
	defer collector.Close()
	defer ours.Close()
	defer func(f *os.File) { os.Stderr = f }(os.Stderr)
	os.Stderr = ours
	for _, open := range []func(FileConfig) (io.WriteCloser, error){OpenPrivate, OpenFile} {
		log, err := open(FileConfig{Path: "/proc/self/fd/" + strconv.Itoa(ends[0])})
		succeed(t, err)
		io.WriteString(log, "line\n")
		if got, err := bufio.NewReader(collector).ReadString('\n'); got != "line\n" {
			t.Errorf("got %q, %v", got, err)
		}
		succeed(t, log.Close())
	}
}

package logging

import (
	"os"
	"path/filepath"
	"testing"
)

func TestPrivateFilesRotateAndKeepWholeLines(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "audit.log")
	log, err := OpenPrivate(FileConfig{Path: path, MaxBytes: 4})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	const torn = "two\nthr" // the part of a longer write that a full disk stored
	for _, text := range []string{"one\n", torn} {
		if _, err := log.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	kept, err := log.(*rotatedFile).dropPartialLine([]byte(torn))
	if text, _ := os.ReadFile(path); err != nil || kept != 4 || string(text) != "two\n" {
		t.Errorf("kept %d bytes, %q, %v", kept, text, err)
	}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if info, err := e.Info(); err != nil || info.Mode().Perm() != privateMode {
			t.Errorf("%s is %v, %v", e.Name(), info, err)
		}
	}
	if len(entries) != 2 {
		t.Errorf("the directory has %v", entries)
	}
}

func TestPrivateFileIsCreatedAgain(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	log, err := OpenPrivate(FileConfig{Path: path})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	_, err = log.Write([]byte("one\n"))
	if text, _ := os.ReadFile(path); err != nil || string(text) != "one\n" {
		t.Errorf("the file has %q, %v", text, err)
	}
}

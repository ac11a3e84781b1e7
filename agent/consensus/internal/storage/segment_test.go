package storage

import (
	"os"
	"testing"
)

// A full disk can cut a write off after payload bytes that resemble a commit frame.
func TestPartialWriteThatResemblesCorruption(t *testing.T) {
	f := newFiles(t)
	f.store(1, 1, 10)
	dir := f.log.directory
	list, end, err := dir.read(nil)
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.OpenFile(dir.path(list.Segments[0]), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := file.WriteAt([]byte{frameEntry, 0, 0, 0, 64, 0, 0, 0, frameCommit, 0, 0, 0, 1, 2, 3, 4}, int64(end.end)); err != nil {
		t.Fatal(err)
	}
	f.log.broken = true
	f.store(2, 2, 10)
	f.restart()
	f.has(1, 2)
}

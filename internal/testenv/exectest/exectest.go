// Package exectest writes executable files, such as scripts, for tests to run.
package exectest

import (
	"os"
	"syscall"
	"testing"
)

// WriteFile writes a file with exactly the given mode, so that it can be executed at once.
//
// [os.WriteFile] is not enough: a process that another goroutine forks inherits the open file
// until it calls exec, and executing a file that is open for writing fails with ETXTBSY.
func WriteFile(t testing.TB, path, content string, mode os.FileMode) {
	t.Helper()
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, []byte(content), mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil { // regardless of the umask
		t.Fatal(err)
	}
}

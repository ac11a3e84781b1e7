package clitest

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Screen lets a test type into a pseudoterminal and read its output.
type Screen struct {
	T        *testing.T
	Keyboard *os.File
}

// Enter types keys, and waits until the terminal's output contains want. The terminal echoes the
// typed keys, so want must not occur in keys.
func (s *Screen) Enter(keys, want string) {
	s.T.Helper()
	if _, err := s.Keyboard.WriteString(keys); err != nil {
		s.T.Fatal(err)
	}
	shown := ""
	buffer := make([]byte, 4096)
	if err := s.Keyboard.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		s.T.Fatal(err)
	}
	for !strings.Contains(shown, want) {
		n, err := s.Keyboard.Read(buffer)
		if err != nil {
			s.T.Fatalf("after %q, waiting for %q: %v; the screen shows\n%q", keys, want, err, shown)
		}
		shown += string(buffer[:n])
	}
}

// OpenTerminal opens a pseudoterminal. The program under test uses terminal. Whatever the test
// writes to keyboard becomes the program's input.
func OpenTerminal(t *testing.T) (keyboard, terminal *os.File) {
	t.Helper()
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("this machine has no terminals: %v", err)
	}
	t.Cleanup(func() { keyboard.Close() })
	if err := unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	terminal, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { terminal.Close() })
	return keyboard, terminal
}

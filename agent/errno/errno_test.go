package errno

import (
	"os"
	"runtime"
	"syscall"
	"testing"
)

func TestIs(t *testing.T) {
	refused := os.NewSyscallError("connectex", syscall.Errno(10061))
	if !isOnWindows(refused, syscall.ECONNREFUSED) || isOnWindows(refused, syscall.ECONNRESET) || isOnWindows(nil, syscall.ECONNREFUSED) {
		t.Error("WSAECONNREFUSED must match ECONNREFUSED, and nothing else")
	}
	if !Is(syscall.ENOSPC, syscall.ENOSPC) || Is(syscall.Errno(112), syscall.ENOSPC) != (runtime.GOOS == "windows") {
		t.Error("the codes of Windows must apply only there")
	}
}

func TestMentions(t *testing.T) {
	for text, want := range map[string]bool{
		"connect: connection refused": true,
		"connectex: No connection could be made because the target machine actively refused it.": true,
		"wsarecv: An existing connection was forcibly closed by the remote host.":                false,
	} {
		if got := Mentions(text, "connection refused"); got != want {
			t.Errorf("%q is a refusal: %v, want %v", text, got, want)
		}
	}
}

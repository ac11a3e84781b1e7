package e2e

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/testenv"
)

// clockTick is the unit of times in /proc: Linux shows hundredths of a second
// on every platform.
const clockTick = 10 * time.Millisecond

// usage is the memory and CPU time that a process uses.
type usage struct {
	resident  int // bytes, with the mapped pages of files
	anonymous int // bytes of the process's own
	peak      int // bytes
	cpu       time.Duration
}

// usageOf reads the resource usage of a process from /proc. It skips the test on systems other than
// Linux.
func usageOf(t testing.TB, pid int) usage {
	t.Helper()
	testenv.RequireLinux(t, "/proc")
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Skipf("no figures of processes here: %v", err)
	}
	kilobytes := func(name string) int {
		_, rest, _ := strings.Cut(string(status), "\n"+name+":")
		line, _, _ := strings.Cut(rest, "\n")
		n, err := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(line), "kB")))
		if err != nil {
			t.Fatalf("%s of process %d: %v", name, pid, err)
		}
		return n << 10
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	// Skip the process name, which is in parentheses and may contain spaces. The user time and the
	// system time are fields 14 and 15 of the file.
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	ticks := 0
	for _, field := range fields[11:13] {
		n, err := strconv.Atoi(field)
		if err != nil {
			t.Fatal(err)
		}
		ticks += n
	}
	return usage{
		resident:  kilobytes("VmRSS"),
		anonymous: kilobytes("RssAnon"),
		peak:      kilobytes("VmHWM"),
		cpu:       time.Duration(ticks) * clockTick,
	}
}

package check

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

// TestNoZombies makes this process reap orphans, as the init process of a container
// does, and kills scripts that have child processes.
func TestNoZombies(t *testing.T) {
	testenv.Long(t)
	const prctlSubreaper = 36 // PR_SET_CHILD_SUBREAPER of prctl(2)
	if _, _, fault := syscall.RawSyscall(syscall.SYS_PRCTL, prctlSubreaper, 1, 0); fault != 0 {
		t.Skipf("cannot collect orphans here: %v", fault)
	}
	defer syscall.RawSyscall(syscall.SYS_PRCTL, prctlSubreaper, 0, 0)
	before := zombies(t)
	// Later runs reap the processes that end late.
	collected := func(about string, c *scriptChecker) {
		c.Args = []string{"true"}
		settle(t, about, func() string {
			run(t, c, plenty)
			if after := zombies(t); after > before || len(c.OrphanGroups) > 0 {
				return fmt.Sprintf("%d zombies, %d groups", after-before, len(c.OrphanGroups))
			}
			return ""
		})
	}
	made := func(script string) *scriptChecker {
		d := shell(script)
		c, err := newChecker(&d, nil, 4096)
		if err != nil {
			t.Fatal(err)
		}
		return c.(*abandoningChecker).command.(*scriptChecker)
	}
	killed := made("sleep 300 & sleep 300 & (sleep 300 & wait) & wait")
	for range 5 {
		run(t, killed, enough/10)
	}
	collected("scripts that were killed", killed)
	leaves := made("sleep 2 >/dev/null 2>&1 & exit 0")
	run(t, leaves, plenty)
	if len(leaves.OrphanGroups) == 0 {
		t.Error("what a script left behind is not known")
	}
	collected("a script that left a process behind", leaves)
}

// zombies counts the child processes that have ended but were not reaped.
func zombies(t testing.TB) int {
	t.Helper()
	entries, err := os.ReadDir("/proc")
	if err != nil {
		t.Skip(err)
	}
	count := 0
	for _, e := range entries {
		if _, err := strconv.Atoi(e.Name()); err != nil {
			continue
		}
		stat, err := os.ReadFile("/proc/" + e.Name() + "/stat")
		if err != nil {
			continue
		}
		_, after, _ := strings.Cut(string(stat), ") ")
		if f := strings.Fields(after); len(f) > 1 && f[0] == "Z" && f[1] == strconv.Itoa(os.Getpid()) {
			count++
		}
	}
	return count
}

func openFiles(t testing.TB) int {
	t.Helper()
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Skip(err)
	}
	return len(entries)
}

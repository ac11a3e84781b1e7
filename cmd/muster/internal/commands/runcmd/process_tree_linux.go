package runcmd

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// processTree tracks the descendants of this process, except those that already existed when the
// tree was created.
type processTree struct {
	// child is the process ID of the program. Package os/exec waits for it, so scan must not reap
	// it.
	child int
	// preexisting lists the descendants that existed before the tree, which scan ignores. For
	// example, a shell may have started background jobs before it replaced itself with muster.
	preexisting []int
}

// newProcessTree returns a new tree. It makes this process a subreaper, so that descendants whose
// parent exits become children of this process and can still be found. It returns false if that
// fails, or if /proc is missing or belongs to another PID namespace.
func newProcessTree() (*processTree, bool) {
	self, _ := os.Readlink("/proc/self")
	if self != strconv.Itoa(os.Getpid()) || unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != nil {
		return nil, false
	}
	return &processTree{preexisting: new(processTree).scan()}, true
}

// scan returns the IDs of the processes in the tree, parents before their children. It also reaps
// the orphans that this process has adopted and that have since exited.
func (t *processTree) scan() []int {
	if unix.Waitid(unix.P_ALL, 0, new(unix.Siginfo), unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) == unix.ECHILD {
		return nil
	}
	children := childrenByParent()
	found := []int{os.Getpid()}
	for i := 0; i < len(found); i++ {
		for _, pid := range children[found[i]] {
			if i == 0 && pid != t.child && reap(pid) {
				continue
			}
			if !slices.Contains(t.preexisting, pid) {
				found = append(found, pid)
			}
		}
		delete(children, found[i])
	}
	return found[1:]
}

// reap reports whether the child process pid has exited, and if so removes its zombie. It does not
// block.
func reap(pid int) bool {
	reaped, _ := unix.Wait4(pid, nil, unix.WNOHANG, nil)
	return reaped == pid
}

// childrenByParent lists all visible processes by the ID of their parent.
func childrenByParent() map[int][]int {
	children := map[int][]int{}
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		// The format is "pid (name) state parent ...", and the name may contain any character.
		// The read fails if the process has exited.
		stat, _ := os.ReadFile("/proc/" + entry.Name() + "/stat")
		var state string
		var parent int
		if _, err := fmt.Sscan(string(stat[bytes.LastIndexByte(stat, ')')+1:]), &state, &parent); err == nil {
			children[parent] = append(children[parent], pid)
		}
	}
	return children
}

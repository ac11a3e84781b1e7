package subprocess

import (
	"os"
	"os/signal"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// scanPause is how long [exitWatcher.run] pauses after a scan, for each child that is still
// running. Checking one child takes about a microsecond, so the scans use only a few percent of one
// CPU, however many children run. With 1,000 children, an exit is noticed up to 20 ms late.
const scanPause = 20 * time.Microsecond

// spareThreads is how many threads [exitWatcher.run] reserves for system calls that block, in
// addition to one thread for each CPU.
const spareThreads = 16

// exitWatcher waits for the exits of any number of child processes, with one goroutine.
type exitWatcher struct {
	// wake receives SIGCHLD, both from the system and from awaitExit.
	wake chan os.Signal

	mu      sync.Mutex
	waiters map[*exitWaiter]struct{}
}

type exitWaiter struct {
	pid int
	// running is locked until the child has exited. It is not a channel, because the watcher may
	// not use a channel that a test has created inside a bubble of package testing/synctest.
	running sync.Mutex
}

var exits = exitWatcher{wake: make(chan os.Signal, 1), waiters: map[*exitWaiter]struct{}{}}

// The goroutine does not start on first use, because it could then belong to a test's bubble, which
// would never end.
func init() { go exits.run() }

// awaitExit waits until a child process has exited, and leaves it to the caller to reap the child.
//
// Unlike [os/exec.Cmd.Wait], awaitExit occupies no thread. Threads count against a limit of tasks,
// such as systemd's TasksMax, and Go's runtime crashes if it cannot create a thread. awaitExit
// needs no file descriptor either.
func awaitExit(pid int) {
	w := &exitWaiter{pid: pid}
	w.running.Lock()
	exits.mu.Lock()
	exits.waiters[w] = struct{}{}
	exits.mu.Unlock()
	// Request a scan, because the child's signal may have arrived before the waiter was added.
	select {
	case exits.wake <- unix.SIGCHLD:
	default:
	}
	w.running.Lock()
}

// run scans the children after each signal. It must check all of them, because signals are merged
// and do not name the child. It cannot ask the system for any child that has exited, because the
// system would keep returning the same zombie if that is an orphan which nobody reaps.
func (x *exitWatcher) run() {
	<-x.wake // a process that runs no commands need not handle the signal
	signal.Notify(x.wake, unix.SIGCHLD)
	for reserved := 0; ; <-x.wake {
		running := x.scan()
		// The children can use up a limit of tasks by themselves, so create threads while that is
		// still possible. Reserving at most one for each child keeps an agent with few scripts
		// small.
		if n := min(running, runtime.GOMAXPROCS(0)+spareThreads); n > reserved {
			reserveThreads(n)
			reserved = n
		}
		time.Sleep(time.Duration(running) * scanPause)
	}
}

// reserveThreads makes sure that the runtime has at least n threads for goroutines, by occupying
// that many for a moment. The runtime keeps idle threads, and uses them before it creates new ones.
func reserveThreads(n int) {
	var locked, done sync.WaitGroup
	locked.Add(n)
	for range n {
		done.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			locked.Done()
			locked.Wait()
		})
	}
	done.Wait()
}

// scan releases the waiters whose children have exited, and returns the number of other waiters.
func (x *exitWatcher) scan() (running int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for w := range x.waiters {
		// After an error, release the waiter too. Its own wait then reports the error or blocks.
		var info unix.Siginfo
		if err := unix.Waitid(unix.P_PID, w.pid, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil); err != nil || info.Signo != 0 {
			delete(x.waiters, w)
			w.running.Unlock()
		}
	}
	return len(x.waiters)
}

// Package bubble runs tests of whole agents in virtual time, in a [testing/synctest] bubble.
package bubble

import (
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// lingerTime is how long goroutines may outlive a test. The Raft and memberlist libraries do not
// wait for all of their goroutines when they shut down.
const lingerTime = 40 * time.Second

// start is the virtual time at which a test begins. A synctest bubble starts in the year 2000,
// which is not a plausible wall-clock time for an agent.
var start = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

// Run runs a test in a bubble, and returns the stacks of the goroutines that never ended.
//
// Under the race detector, such tests run one at a time, and the process uses one thread meanwhile. The
// timers of a bubble share one detector context, and the detector crashes if two threads fire them at
// once; see https://go.dev/issue/78156.
func Run(t *testing.T, test func(*testing.T)) (leaked string) {
	if raceDetector {
		oneThread.Lock()
		defer oneThread.Unlock()
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	var id string
	defer func() {
		if p := recover(); p != nil {
			if !strings.Contains(fmt.Sprint(p), "main bubble goroutine has exited") {
				panic(p)
			}
			leaked = fmt.Sprintf("%v\n\n%s", p, stacksWith(id))
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		header := make([]byte, 128)
		id = string(bubbleID.Find(header[:runtime.Stack(header, false)]))
		time.Sleep(time.Until(start))
		t.Cleanup(func() { time.Sleep(lingerTime) })
		test(t)
	})
	return ""
}

// bubbleID matches the part of a stack trace that names the goroutine's bubble.
var bubbleID = regexp.MustCompile(`synctest bubble \d+\b.`)

// stacksWith returns the stack traces that contain a string.
func stacksWith(s string) string {
	all := make([]byte, 16<<20)
	var found []string
	for stack := range strings.SplitSeq(string(all[:runtime.Stack(all, true)]), "\n\n") {
		if strings.Contains(stack, s) {
			found = append(found, stack)
		}
	}
	return strings.Join(found, "\n\n")
}

// oneThread is held by the test that has set GOMAXPROCS to 1.
var oneThread sync.Mutex

// TempDir is like t.TempDir, but creates the directory in memory if possible. An fsync to a real
// disk takes no virtual time, so it would only slow the test down.
func TempDir(t testing.TB) string {
	dir, err := os.MkdirTemp("/dev/shm", "muster-test")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

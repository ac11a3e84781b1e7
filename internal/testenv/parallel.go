// Package testenv holds the test helpers that need no agent. It runs more tests at a time than there
// are processors, skips long tests, and isolates tests from the environment of the user.
package testenv

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"testing"
)

// fewest is the minimum number of tests that run in parallel, even on a machine with fewer CPUs.
// Tests of clusters and processes mostly wait for elections, gossip and timeouts, and use a CPU for
// only a tenth to a third of their time.
const fewest = 6

// gcPercent trades memory for CPU time. Every collection scans the stacks of all goroutines, and
// the clusters of six tests have thousands.
const gcPercent = 400

// Run runs the tests of a package and returns the exit code. Call it from the TestMain of a package
// whose tests mostly wait. It calls [Isolate] first. Unless the -parallel flag is given, it allows
// at least six tests to run in parallel. Unless GOGC is set, it also collects garbage less often.
func Run(m *testing.M) int {
	Isolate()
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		if err := flag.Set("test.parallel", fmt.Sprint(max(fewest, runtime.GOMAXPROCS(0)))); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 2
		}
	}
	return m.Run()
}

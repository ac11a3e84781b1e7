// Package parallel keeps the default test run short. It runs more tests at a time than there are processors,
// and skips long ones. It also isolates tests from the user's environment.
package parallel

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"testing"
)

// fewest is how many tests run at a time, however few processors there are. Tests of
// clusters and of processes wait for elections, gossip and time limits, and need a
// processor for a tenth to a third of their time.
const fewest = 6

// Run is for the TestMain of a package whose tests do little but wait. It calls [Isolate], runs them, as
// many at a time as -parallel says if it was given, and returns the exit code.
func Run(m *testing.M) int {
	Isolate()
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

package atomicfile

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestInspectionDoesNotWaitForAHungFileSystem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var i inspector
		recovers := make(chan struct{})
		expect := func(when, path string, hangs bool, want string, takes time.Duration) {
			t.Helper()
			began := time.Now()
			got := i.inspect(path, func() string {
				if hangs {
					<-recovers
				}
				return "advice"
			})
			if got != want || time.Since(began) != takes {
				t.Errorf("%s: got %q after %v, want %q after %v", when, got, time.Since(began), want, takes)
			}
		}
		expect("at first", "/nfs/a", false, "advice", 0)
		expect("during the hang", "/nfs/a", true, "", inspectWait)
		expect("for a neighbor", "/nfs/b", true, "", 0)
		time.Sleep(inspectPause) // in virtual time
		expect("for another disk, later", "/local", false, "advice", 0)
		expect("for the same path, later", "/nfs/a", true, "", 0)
		expect("for a neighbor, later", "/nfs/b", true, "", inspectWait)
		close(recovers)
		synctest.Wait()
		expect("after the hang", "/nfs/a", true, "advice", 0)
	})
}

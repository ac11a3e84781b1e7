package bubble

import (
	"runtime"
	"strings"
	"testing"
	"time"
)

func blockForever() { select {} }

func TestRunReportsOnlyGoroutinesThatNeverEnd(t *testing.T) {
	if leaked := Run(t, func(*testing.T) { go blockForever() }); !strings.Contains(leaked, "blockForever") {
		t.Errorf("a blocked goroutine is not among the leaks: %q", leaked)
	}
	if leaked := Run(t, func(*testing.T) { go time.Sleep(lingerTime / 2) }); leaked != "" {
		t.Errorf("a goroutine that ends counts as a leak: %s", leaked)
	}
}

func TestOneThreadUnderTheRaceDetector(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	Run(t, func(t *testing.T) {
		if threads := runtime.GOMAXPROCS(0); raceDetector && threads != 1 {
			t.Errorf("the bubble has %d threads", threads)
		}
	})
	if after := runtime.GOMAXPROCS(0); after != before {
		t.Errorf("GOMAXPROCS changed from %d to %d", before, after)
	}
}

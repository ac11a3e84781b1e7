package logging

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// reader is a log destination that calls before at the start of each write.
type reader struct {
	before func(line int)
	lines  []string
}

func (r *reader) Write(b []byte) (int, error) {
	r.before(len(r.lines))
	r.lines = append(r.lines, string(b))
	return len(b), nil
}

// TestStalledLogDelaysCallersOnce verifies that all callers together wait for maxWait, that the
// stall is reported, and that the queued lines arrive afterwards.
func TestStalledLogDelaysCallersOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume, began := make(chan struct{}), time.Now()
		stalled, healthy := &reader{before: func(int) { <-resume }}, &reader{before: func(int) {}}
		out := Tee(NewQueue("the pipe", stalled, false), NewQueue("the file", healthy, false))
		logger := New(out, slog.LevelInfo, false)
		var callers sync.WaitGroup
		for range 10 {
			callers.Go(func() {
				for range 100 {
					logger.Info("line")
				}
			})
		}
		callers.Wait()
		if took := time.Since(began); took != maxWait || len(healthy.lines) != 1000 || Stalled(out) != nil {
			t.Errorf("logging took %v, the other log has %d lines, and %q count as stalled", took, len(healthy.lines), Stalled(out))
		}
		time.Sleep(stalledAfter)
		if got := Stalled(out); !slices.Equal(got, []string{"the pipe"}) {
			t.Errorf("the stalled logs are %q", got)
		}
		close(resume)
		synctest.Wait()
		if len(stalled.lines) != 1000 || Stalled(out) != nil {
			t.Errorf("after the stall, the log has %d lines, and %q count as stalled", len(stalled.lines), Stalled(out))
		}
	})
}

// TestLongStallDropsAndCountsLines stalls the log twice, because the queue must have all its room
// again after the first stall.
func TestLongStallDropsAndCountsLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var resume chan struct{}
		out := &reader{before: func(int) { <-resume }}
		q := NewQueue("", out, false)
		const fitting = 16
		line := []byte(strings.Repeat("x", maxQueuedBytes/fitting-lineOverhead))
		for range 2 {
			resume, out.lines = make(chan struct{}), nil
			for range fitting + 7 {
				q.Write(line)
			}
			close(resume)
			synctest.Wait()
			if len(out.lines) != fitting+1 || !strings.HasSuffix(out.lines[fitting-lastLines], PhraseLinesDropped+": lines=7\n") {
				t.Fatalf("got %.80q", out.lines)
			}
		}
	})
}

func TestBurstLosesNoLine(t *testing.T) {
	const count = 100_000
	for name, before := range map[string]func(line int){
		"slow reader": func(int) { time.Sleep(time.Millisecond) },
		"reader that pauses": func(line int) {
			if line == 10 {
				time.Sleep(time.Second)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				out := &reader{before: before}
				q := NewQueue("", out, false)
				for i := range count {
					fmt.Fprintf(q, "%0120d\n", i)
				}
				time.Sleep(count * time.Millisecond)
				q.Close()
				if len(out.lines) != count || !slices.IsSorted(out.lines) {
					t.Errorf("got %d lines; in order: %t", len(out.lines), slices.IsSorted(out.lines))
				}
			})
		})
	}
}

// TestLineIsWrittenBeforeTheCallReturns verifies that a crash after the call cannot lose the line,
// also after an earlier stall.
func TestLineIsWrittenBeforeTheCallReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		delay := time.Minute
		out := &reader{before: func(int) { time.Sleep(delay) }}
		q := NewQueue("", out, false)
		io.WriteString(q, "during the stall\n")
		time.Sleep(delay)
		synctest.Wait()
		delay = maxWait / 2
		for want := 2; want < 10; want++ {
			time.Sleep(pauseShare * maxWait)
			io.WriteString(q, "later\n")
			if len(out.lines) != want {
				t.Fatalf("%d lines are written, want %d", len(out.lines), want)
			}
		}
	})
}

func TestCloseWaitsBrieflyForAStalledLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume := make(chan struct{})
		out := &reader{before: func(int) { <-resume }}
		q := NewQueue("", out, false)
		io.WriteString(q, "early\n")
		began := time.Now()
		q.Close()
		if took := time.Since(began); took != 2*drainLimit {
			t.Errorf("closing took %v", took)
		}
		io.WriteString(q, "too late\n")
		close(resume)
		q.Close()
		if !slices.Equal(out.lines, []string{"early\n"}) {
			t.Errorf("got %q", out.lines)
		}
	})
}

// Each line takes less than maxWait, so only the sum of the waits is noticeable.
func TestSlowLogDelaysCallersBriefly(t *testing.T) {
	for _, perLine := range []time.Duration{lineAllowance, time.Millisecond, 15 * time.Millisecond, maxWait - 1} {
		synctest.Test(t, func(t *testing.T) {
			const count = 2000
			out := &reader{before: func(int) { time.Sleep(perLine) }}
			q, began := NewQueue("", out, false), time.Now()
			for range count {
				io.WriteString(q, "line\n")
			}
			if took := time.Since(began); (perLine == lineAllowance && took != count*perLine) || (perLine > lineAllowance && took > 2*maxWait) {
				t.Errorf("at %v per line, logging took %v", perLine, took)
			}
			time.Sleep(count * perLine)
		})
	}
}

func TestClosedLogEndsWithItsLastLinesAndCountsTheRest(t *testing.T) {
	for name, padding := range map[string]int{"a backlog": 0, "a full queue": maxQueuedBytes / 1000} {
		synctest.Test(t, func(t *testing.T) {
			const count = 2500
			out := &reader{before: func(int) { time.Sleep(5 * time.Millisecond) }}
			q := NewQueue("", out, false)
			for range count - 1 {
				io.WriteString(q, strings.Repeat(" ", padding)+"burst\n")
			}
			io.WriteString(q, "stopped\n")
			q.Close()
			accounted := 0
			for _, l := range out.lines {
				n := 1
				if _, number, isCount := strings.Cut(l, PhraseLinesDropped+": lines="); isCount {
					fmt.Sscan(number, &n)
				}
				accounted += n
			}
			if last := out.lines[len(out.lines)-1]; accounted != count || last != "stopped\n" || len(out.lines) >= count {
				t.Errorf("%s: %d lines account for %d of %d, and the last is %.40q", name, len(out.lines), accounted, count, last)
			}
		})
	}
}

func TestQueuedFileIsClosedAfterItsLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "muster.log")
		file, err := OpenFile(FileConfig{Path: path})
		if err != nil {
			t.Fatal(err)
		}
		q := queueFile(file, FileConfig{})
		io.WriteString(q, "line\n")
		q.Close()
		_, err = io.WriteString(file, "too late\n")
		if text, _ := os.ReadFile(path); string(text) != "line\n" || err == nil {
			t.Errorf("the file has %q, and a later write returned %v", text, err)
		}
	})
}

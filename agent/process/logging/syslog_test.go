package logging

import (
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fakeSyslog is a syslog connection whose writes block on the channel hold.
type fakeSyslog struct {
	hold chan struct{}

	mu     sync.Mutex
	lines  []string
	closed bool
}

func (f *fakeSyslog) write(level slog.Level, text string) error {
	<-f.hold
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lines = append(f.lines, level.String()+" "+text)
	return nil
}

func (f *fakeSyslog) close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	return nil
}

func TestSyslogGetsLevelsAndNoTimes(t *testing.T) {
	for _, asJSON := range []bool{false, true} {
		f := &fakeSyslog{hold: make(chan struct{})}
		close(f.hold)
		s := newSyslog(f)
		logger := New(Tee(io.Discard, s), slog.LevelInfo, asJSON).With(ComponentKey, "http")
		logger.Info("hello", "a", "b c")
		logger.Warn("look out")
		logger.Debug("left out")
		logger.Error("oh")
		for range 2 {
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		}
		logger.Error("too late")
		want := []string{`INFO [INFO]  agent.http: hello: a="b c"`, "WARN [WARN]  agent.http: look out", "ERROR [ERROR] agent.http: oh"}
		if asJSON {
			for i, line := range f.lines {
				level, object, _ := strings.Cut(line, " ")
				if !strings.HasPrefix(object, "{") || !strings.HasSuffix(object, "}") || !strings.HasPrefix(want[i], level+" ") {
					t.Errorf("got %s", line)
				}
			}
		} else if !slices.Equal(f.lines, want) {
			t.Errorf("got %q, want %q", f.lines, want)
		}
		if !f.closed || len(f.lines) != 3 {
			t.Errorf("closed %v with %d lines", f.closed, len(f.lines))
		}
	}
}

func TestASyslogThatHangsHoldsNobodyUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeSyslog{hold: make(chan struct{})}
		s := newSyslog(f)
		logger := New(Tee(io.Discard, s), slog.LevelInfo, false)
		line := strings.Repeat("x", maxQueuedBytes/16)
		for range 17 { // 15 of these lines fit into the queue
			logger.Info(line)
		}
		time.Sleep(stalledAfter)
		if got := Stalled(Tee(io.Discard, s)); !slices.Equal(got, []string{"syslog"}) {
			t.Errorf("the stalled logs are %q", got)
		}
		close(f.hold)
		synctest.Wait()
		logger.Info("again")
		if len(f.lines) != 17 || f.lines[15-lastLines] != "WARN "+PhraseLinesDropped+": lines=2" || !strings.HasSuffix(f.lines[16], "agent: again") {
			t.Errorf("got %.80q", f.lines)
		}
	})
}

func TestTeeWritesToAllWhateverFails(t *testing.T) {
	var one, two strings.Builder
	w := Tee(&one, failing{}, &two)
	if n, err := w.Write([]byte("abc")); n != 3 || err == nil || one.String() != "abc" || two.String() != "abc" {
		t.Errorf("%d, %v, %q, %q", n, err, one.String(), two.String())
	}
	if only := Tee(&one); only != io.Writer(&one) {
		t.Error("one needs no tee")
	}
}

type failing struct{}

func (failing) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

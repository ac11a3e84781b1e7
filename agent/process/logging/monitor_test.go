package logging

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// logged returns a logger that writes messages at INFO and above to b, and the Monitors that can
// receive all of its messages.
func logged(b *bytes.Buffer) (*slog.Logger, *Monitors) {
	m := NewMonitors()
	return m.Attach(New(b, slog.LevelInfo, false)), m
}

func TestFollowersHaveLevelsOfTheirOwn(t *testing.T) {
	var own bytes.Buffer
	l, m := logged(&own)
	ctx := t.Context()
	if l.Enabled(ctx, slog.LevelDebug) {
		t.Error("messages are made that nobody sees")
	}
	debug, err := m.Monitor(ctx, slog.LevelDebug, false)
	if err != nil {
		t.Fatal(err)
	}
	warn, err := m.Monitor(ctx, slog.LevelWarn, true)
	if err != nil {
		t.Fatal(err)
	}
	l = l.With(ComponentKey, "http").WithGroup("g").With("a", 1)
	l.Log(ctx, levelTrace, "no")
	l.Debug("small", "b", "x y")
	l.Warn("large")
	for _, want := range []string{`[DEBUG] agent.http: small: g.a=1 g.b="x y"`, "[WARN]  agent.http: large: g.a=1"} {
		if got := string(<-debug); !strings.HasSuffix(got, " "+want+"\n") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	var object map[string]any
	if err := json.Unmarshal(<-warn, &object); err != nil || object["@message"] != "large" || object["@module"] != "agent.http" || object["g.a"] != 1.0 {
		t.Errorf("got %v, %v", object, err)
	}
	if len(debug) != 0 || len(warn) != 0 {
		t.Error("more lines than there should be")
	}
	if got := own.String(); strings.Contains(got, "small") || strings.Count(got, "\n") != 1 {
		t.Errorf("the agent's own log is %q", got)
	}
}

func TestFollowersWhoGoAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, m := logged(&bytes.Buffer{})
		ctx, cancel := context.WithCancel(t.Context())
		lines, err := m.Monitor(ctx, levelTrace, false)
		if err != nil {
			t.Fatal(err)
		}
		cancel()
		synctest.Wait()
		l.Error("late")
		if len(lines) != 0 || len(m.followers) != 0 || m.least.Load() != math.MaxInt64 {
			t.Error("a follower who is gone is still sent to")
		}
	})
}

func TestFollowersAreBounded(t *testing.T) {
	_, m := logged(&bytes.Buffer{})
	for range maxFollowers {
		if _, err := m.Monitor(t.Context(), slog.LevelInfo, false); err != nil {
			t.Fatal(err)
		}
	}
	_, err := m.Monitor(t.Context(), slog.LevelInfo, false)
	if want := "the limit of 64 concurrent log monitors is reached"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestSlowFollowersAreToldWhatTheyMissed(t *testing.T) {
	l, m := logged(&bytes.Buffer{})
	lines, err := m.Monitor(t.Context(), slog.LevelInfo, false)
	if err != nil {
		t.Fatal(err)
	}
	for i := range maxFollowerLines + 5 {
		l.Info(fmt.Sprint("line ", i))
	}
	<-lines
	l.Info("takes the room of the note") // itself dropped
	for range maxFollowerLines - 1 {
		<-lines
	}
	if got := string(<-lines); !strings.Contains(got, "[WARN]  agent: "+PhraseLinesDropped+": lines=5\n") {
		t.Errorf("got %q", got)
	}
	l.Info("next")
	if got := string(<-lines); !strings.Contains(got, "lines=1\n") {
		t.Errorf("got %q", got)
	}
	if got := string(<-lines); !strings.HasSuffix(got, "agent: next\n") {
		t.Errorf("got %q", got)
	}
}

// count returns the number of clients that monitor the log.
func (m *Monitors) count() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.followers)
}

func TestFollowersWhileEverybodyLogs(t *testing.T) {
	l, m := logged(&bytes.Buffer{})
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	for i := range 8 {
		work.Go(func() {
			for range 200 {
				l.With("writer", i).Info("text")
			}
		})
		work.Go(func() {
			for range 20 {
				part, stop := context.WithTimeout(ctx, time.Minute)
				lines, err := m.Monitor(part, slog.LevelDebug, i%2 == 0)
				if err != nil {
					t.Error(err)
				}
				select {
				case <-lines:
				default:
				}
				stop()
				for m.count() > maxFollowers/2 {
					runtime.Gosched() // a client's slot is freed shortly after it ends
				}
			}
		})
	}
	work.Wait()
	cancel()
}

package systemd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/testenv"
)

// heard returns a Manager that records its notifications, and a function that lists them with the
// time elapsed since the Manager was created.
func heard(watchdog time.Duration) (*Manager, func() []string) {
	var all []string
	began := time.Now()
	s := &Manager{watchdog: watchdog, logger: slog.New(slog.DiscardHandler), send: func(state string) error {
		all = append(all, fmt.Sprintf("%v %s", time.Since(began), strings.ReplaceAll(state, "\n", " ")))
		return nil
	}}
	return s, func() []string {
		s.mu.Lock()
		defer s.mu.Unlock()
		return slices.Clone(all)
	}
}

func TestMessagesToTheServiceManager(t *testing.T) {
	const longer = " EXTEND_TIMEOUT_USEC=60000000"
	hangs := func(after, until time.Duration) func(context.Context) {
		began := time.Now()
		return func(context.Context) {
			if since := time.Since(began); since >= after && since < until {
				time.Sleep(until - since)
			}
		}
	}
	for _, c := range []struct {
		name     string
		watchdog time.Duration
		start    time.Duration // until the agent runs
		settled  time.Duration // time from then until it has joined; zero means never
		hangs    [2]time.Duration
		lasts    time.Duration
		want     []string
	}{
		{name: "an agent that joins at once", settled: time.Second, lasts: time.Minute, want: []string{"1s READY=1 STATUS="}},
		{name: "one with a large state", start: 11 * time.Second, settled: time.Second, lasts: time.Minute,
			want: []string{"5s" + longer, "10s" + longer, "12s READY=1 STATUS="}},
		{name: "one that joins late", start: time.Second, settled: 40 * time.Second, lasts: time.Minute, want: []string{
			"5s" + longer, "10s" + longer, "15s" + longer, "20s" + longer, "25s" + longer, "30s" + longer,
			"31s READY=1 STATUS=Running; waiting to join a cluster", "41s READY=1 STATUS="}},
		{name: "one that is watched", watchdog: 10 * time.Second, settled: time.Second, lasts: 17 * time.Second,
			want: []string{"1s READY=1 STATUS=", "5s WATCHDOG=1", "10s WATCHDOG=1", "15s WATCHDOG=1"}},
		{name: "one that hangs for a while", watchdog: 10 * time.Second, settled: time.Second, lasts: 36 * time.Second,
			hangs: [2]time.Duration{8 * time.Second, 29 * time.Second},
			want:  []string{"1s READY=1 STATUS=", "5s WATCHDOG=1", "29s WATCHDOG=1", "29s WATCHDOG=1", "30s WATCHDOG=1", "35s WATCHDOG=1"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, told := heard(c.watchdog)
				answers := hangs(c.hangs[0], c.hangs[1])
				ctx, cancel := context.WithCancel(t.Context())
				go s.ExtendStart(ctx)
				time.Sleep(c.start)
				settled := make(chan struct{})
				go func() { _ = s.Watch(ctx, settled, answers) }()
				if c.settled > 0 {
					time.AfterFunc(c.settled, func() { close(settled) })
				}
				time.Sleep(c.lasts)
				synctest.Wait()
				if got := told(); !slices.Equal(got, c.want) {
					t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(c.want, "\n"))
				}
				cancel()
			})
		})
	}
}

// The start and the end of a reload are reported whether or not it succeeds, but only while the
// agent is ready and not stopping.
func TestReloadsAreTold(t *testing.T) {
	testenv.RequireLinux(t, "systemd's monotonic clock")
	synctest.Test(t, func(t *testing.T) {
		s, told := heard(0)
		s.Reloading()(nil)
		s.ready("")
		s.Reloading()(nil)
		s.Reloading()(errors.New("line 1 is\nwrong"))
		over := s.Reloading()
		s.Stopping()
		s.Stopping()
		over(nil)
		s.alive()
		s.ready("")
		number := regexp.MustCompile(`USEC=[1-9][0-9]*`)
		got := number.ReplaceAllString(strings.ReplaceAll(strings.Join(told(), "\n"), "0s ", ""), "USEC=N")
		if want := strings.Join([]string{
			"READY=1 STATUS=",
			"RELOADING=1 MONOTONIC_USEC=N", "READY=1 STATUS=",
			"RELOADING=1 MONOTONIC_USEC=N", `READY=1 STATUS=The configuration was not reloaded: line 1 is\nwrong`,
			"RELOADING=1 MONOTONIC_USEC=N", "STOPPING=1",
		}, "\n"); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	})
	var nobody *Manager
	nobody.Reloading()(nil)
	nobody.Stopping()
	if err := nobody.Watch(t.Context(), nil, nil); err != nil {
		t.Error(err)
	}
}

func TestServiceManagerFromTheEnvironment(t *testing.T) {
	testenv.RequireLinux(t, "abstract sockets")
	own := strconv.Itoa(os.Getpid())
	folder := t.TempDir()
	for _, c := range []struct {
		socket, usec, pid string
		watchdog          time.Duration
	}{
		{filepath.Join(folder, "a"), "", "", 0},
		{"@muster-test-" + own, "", "", 0}, // without a file
		{filepath.Join(folder, "b"), "30000000", "", 30 * time.Second},
		{filepath.Join(folder, "c"), "30000000", own, 30 * time.Second},
		{filepath.Join(folder, "d"), "30000000", "1", 0},
		{filepath.Join(folder, "e"), "0", own, 0},
		{filepath.Join(folder, "f"), "soon", own, 0},
		{filepath.Join(folder, "g"), "9223372036854775807", own, 0},
	} {
		socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: c.socket, Net: "unixgram"})
		if err != nil {
			t.Fatal(err)
		}
		t.Setenv("NOTIFY_SOCKET", c.socket)
		t.Setenv("WATCHDOG_USEC", c.usec)
		t.Setenv("WATCHDOG_PID", c.pid)
		s := FromEnvironment(slog.New(slog.DiscardHandler))
		if s.watchdog != c.watchdog {
			t.Errorf("%+v: a sign of life within %v", c, s.watchdog)
		}
		for _, name := range []string{"NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"} {
			if value, ok := os.LookupEnv(name); ok {
				t.Errorf("the commands of checks see %s=%s", name, value)
			}
		}
		s.ready("")
		message := make([]byte, 99)
		if n, err := socket.Read(message); err != nil || string(message[:n]) != "READY=1\nSTATUS=" {
			t.Errorf("%+v: got %q, %v", c, message[:n], err)
		}
		_ = socket.Close()
		s.Stopping() // without a listener, this must do no harm
	}
	if s := FromEnvironment(nil); s != nil {
		t.Error("there is nobody")
	}
}

package agentcmd

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func TestSignalEndsAStartThatHangs(t *testing.T) {
	for _, test := range []struct {
		name               string
		signal, step, took time.Duration
		finishes           bool
	}{
		{"long start without a signal", 2 * time.Hour, time.Hour, time.Hour, true},
		{"start that ends soon after the signal", time.Second, 5 * time.Second, 5 * time.Second, true},
		{"start that hangs", time.Second, time.Hour, time.Second + stopTimeout, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				signaled, cancel := context.WithTimeout(t.Context(), test.signal)
				defer cancel()
				began := time.Now()
				finished, err := unlessStopped(signaled, func() (bool, error) {
					time.Sleep(test.step)
					return true, nil
				})
				if took := time.Since(began); finished != test.finishes || (err == nil) != test.finishes || took != test.took {
					t.Errorf("got %t, %v after %v", finished, err, took)
				}
				time.Sleep(test.step) // the abandoned step must end within the test
			})
		})
	}
}

func TestFailedStartExitsAlthoughStandardErrorIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unread, stderr := io.Pipe()
		defer unread.Close()
		began := time.Now()
		if err := failStart(stderr, io.EOF); err == nil || time.Since(began) != fileTimeout {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

func TestAbandonedStartHasTheExitStatusOfASignal(t *testing.T) {
	t.Setenv("MUSTER_SIGNAL_EXIT_STATUS", "143")
	for err, want := range map[error]error{errStartAbandoned: cli.ExitStatus(143), io.EOF: cli.ExitStatus(cli.ExitFailed)} {
		if got := failStart(io.Discard, err); got != want {
			t.Errorf("%v: got %v, want %v", err, got, want)
		}
	}
}

package agentcmd

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"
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

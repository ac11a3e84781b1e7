package check

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
)

func TestOutputNamesTheUnitOfATimeout(t *testing.T) {
	for timeout, want := range map[time.Duration]bool{5: true, time.Millisecond: false, 0: false} {
		probe, err := new(Options).checker(&Definition{TCP: "127.0.0.1", Timeout: timeout}, DefaultOutputMaxSize, nil) // fails without a port
		if err != nil {
			t.Fatal(err)
		}
		if got := probe.check(t.Context()).output; strings.HasSuffix(got, UnitAdvice) != want {
			t.Errorf("timeout %v: got %q", timeout, got)
		}
	}
}

func TestOutputNamesTheUnitOfATTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		output := make(chan string, 1)
		o := Options{Logger: slog.New(slog.DiscardHandler), Observer: observer{notify: func(_ health.Status, text string) { output <- text }}}
		startTTL(30, DefaultOutputMaxSize, o)
		if o.Output = <-output; o.Output != "TTL expired: the check's TTL is only 30ns; "+UnitAdvice {
			t.Errorf("got %q", o.Output)
		}
		startTTL(30*time.Second, DefaultOutputMaxSize, o)
		if got := <-output; got != "TTL expired" {
			t.Errorf("after the correction: got %q", got)
		}
	})
}

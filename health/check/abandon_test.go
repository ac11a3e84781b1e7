package check

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/sys/subprocess"
)

// stuckCommand ignores its context, and passes once release is closed.
type stuckCommand struct {
	release chan struct{}
	starts  atomic.Int32
}

func (c *stuckCommand) check(context.Context) result {
	c.starts.Add(1)
	<-c.release
	return result{status: health.Passing}
}

func TestCommandThatDoesNotEndIsATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		command := &stuckCommand{release: make(chan struct{})}
		c := &abandoningChecker{command: command, timeout: time.Second, limit: DefaultOutputMaxSize}
		run := func() (result, time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			began := time.Now()
			return c.check(ctx), time.Since(began)
		}
		for _, want := range []time.Duration{c.timeout + killWait, 0, 0} {
			found, took := run()
			if found.status != health.Critical || !found.skipThresholds || found.output != "Timed out (1s) running check\n\n"+stuckOutput || took != want {
				t.Errorf("got %+v after %v, want a timeout after %v", found, took, want)
			}
		}
		if n := command.starts.Load(); n != 1 {
			t.Errorf("the stuck command was started %d times", n)
		}
		close(command.release)
		synctest.Wait()
		for want := int32(2); want < 4; want++ {
			if found, _ := run(); found.status != health.Passing || command.starts.Load() != want {
				t.Errorf("got %+v after %d starts, want the result of start %d", found, command.starts.Load(), want)
			}
		}
	})
}

// slowToDie ends CommandWait after its context, like a command whose child keeps the output open.
type slowToDie struct{}

func (slowToDie) check(ctx context.Context) result {
	<-ctx.Done()
	time.Sleep(subprocess.CommandWait)
	return result{status: health.Critical, output: "last words"}
}

func TestKilledCommandKeepsItsOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if found := (&abandoningChecker{command: slowToDie{}}).check(ctx); !strings.Contains(found.output, "last words") {
			t.Errorf("got %+v", found)
		}
	})
}

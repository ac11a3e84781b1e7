package catalogcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// maxConcurrentWaits is the maximum number of services for whose consumers one command waits at the
// same time. Each wait occupies a connection, and a server runs only a limited number of waits.
const maxConcurrentWaits = 32

// serviceWait is the outcome of the wait for one service's consumers.
type serviceWait struct {
	service string
	result  *client.Consumers
	err     error
	took    time.Duration
}

// awaitConsumers waits until the consumers of each service that a drain affects have a list without
// the drained instances. All waits share one deadline.
func (r *drainRunner) awaitConsumers(streams cli.Streams, effect *client.DrainEffect) []serviceWait {
	services := effect.Services
	// Wait for the named service even if the drain affects no registered instance. Clients may
	// still have an instance that has been deregistered since.
	if effect.Service != "" {
		services = []client.DrainedService{{Name: effect.Service}}
	}
	began, waits := time.Now(), make([]serviceWait, len(services))
	ended := make([]atomic.Bool, len(waits))
	defer streams.Progress(func() string {
		var pending []string
		for i, s := range services {
			if !ended[i].Load() {
				pending = append(pending, s.Name)
			}
		}
		return waitProgress(pending, len(waits), time.Since(began))
	})()
	flags, inTurns := r.waitFlags, len(services) > maxConcurrentWaits
	// With many services, the waits run in several batches, and each batch would add the grace
	// period again. Wait without a grace period here, and let it pass once at the end.
	if inTurns {
		flags.grace = 0
	}
	var running sync.WaitGroup
	slots := make(chan struct{}, maxConcurrentWaits)
	for i, s := range services {
		slots <- struct{}{}
		running.Go(func() {
			o := flags.options(effect.Node, effect.ServiceID)
			o.Wait = max(r.wait-time.Since(began), time.Millisecond) // zero would list the consumers without waiting
			result, err := r.agent.Consumers(context.Background(), s.Name, o)
			waits[i] = serviceWait{s.Name, result, err, time.Since(began)}
			ended[i].Store(true)
			<-slots
		})
	}
	running.Wait()
	if inTurns && !slices.ContainsFunc(waits, func(w serviceWait) bool { return w.err != nil || !w.result.Confirmed }) {
		err := r.awaitGrace()
		for i := range waits {
			waits[i].err, waits[i].took = err, time.Since(began)
		}
	}
	return waits
}

var errDrainEnded = errors.New("the drain was ended during the wait")

// awaitGrace lets the grace period pass, and then verifies that the drain still exists.
func (r *drainRunner) awaitGrace() error {
	time.Sleep(r.grace)
	drains, err := r.matchingDrains()
	if err == nil && len(drains) == 0 {
		return errDrainEnded
	}
	return err
}

// waitProgress returns a status that fits on one line of a terminal.
func waitProgress(pending []string, total int, elapsed time.Duration) string {
	names := "all services"
	if len(pending) > 0 {
		names = fmt.Sprintf("%.24s", cli.Printable(pending[0]))
	}
	if len(pending) > 1 {
		names += ", ..."
	}
	return fmt.Sprintf("Waiting for the clients of %s (%d of %d done, %v)", names, total-len(pending), total, elapsed.Round(time.Second))
}

func printWaits(out io.Writer, waits []serviceWait) {
	for _, w := range waits {
		if w.err == nil {
			fmt.Fprintln(out, waitResult(w.result, " for "+cli.Printable(w.service), w.took))
			(&consumerPrinter{out: out}).print(w.result)
		}
	}
}

// waitOutcome returns the command's result for the waits, which is nil only if every wait was
// confirmed. If a wait ended without confirmation, it prints the reason to stderr.
func waitOutcome(stderr io.Writer, waits []serviceWait, idle time.Duration) error {
	if i := slices.IndexFunc(waits, func(w serviceWait) bool { return w.err != nil && !errors.Is(w.err, errDrainEnded) }); i >= 0 {
		return fmt.Errorf("the drain is in effect, but the wait for the clients of %q failed: %w", waits[i].service, waits[i].err)
	}
	switch {
	case slices.ContainsFunc(waits, func(w serviceWait) bool { return errors.Is(w.err, errDrainEnded) || len(w.result.Available) > 0 }):
		fmt.Fprintln(stderr, "The drain was ended during the wait.")
	case slices.ContainsFunc(waits, func(w serviceWait) bool { return !w.result.Confirmed }):
		fmt.Fprintln(stderr, "The drain is in effect, but clients may still use the instances. Repeat the command to wait longer.")
		fmt.Fprintf(stderr, "A client that polls is waited for until it asks again, or has been silent for -idle (%v) plus its DNS TTL. "+
			"Set -wait above that time, or lower -idle.\n", idle)
	default:
		return nil
	}
	return cli.ExitStatus(exitUnconfirmed)
}

package agentcmd

// A call that waits for a hung file system or a full pipe cannot be canceled. The functions in this
// file abandon such a call, so that the process can still exit.

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// briefly calls f, and waits at most fileTimeout for it to return.
func briefly(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
	case <-time.After(fileTimeout):
	}
}

var (
	// errSignaled is wrapped by the error of every start that a shutdown signal has ended.
	errSignaled       = errors.New("stopped by a signal")
	errStartAbandoned = fmt.Errorf("%w, because the agent had still not started %v later", errSignaled, stopTimeout)
)

// unlessStopped calls a step of the agent's start, and returns its result. signaled must end when a
// shutdown signal arrives. The step then has stopTimeout to finish, after which unlessStopped
// returns errStartAbandoned.
func unlessStopped[T any](signaled context.Context, step func() (T, error)) (T, error) {
	var result T
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		result, err = step()
	}()
	select {
	case <-done:
		return result, err
	case <-signaled.Done():
	}
	select {
	case <-done:
		return result, err
	case <-time.After(stopTimeout):
		var none T
		return none, errStartAbandoned
	}
}

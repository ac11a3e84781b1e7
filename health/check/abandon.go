package check

import (
	"context"
	"time"
)

// stuckOutput explains the timeout of a command that has been abandoned.
const stuckOutput = "The command has not ended, and the check will not run it again until it has. " +
	"The command may be waiting for a file system that hangs, or may run as another user, whose processes the agent cannot kill."

// abandoningChecker runs a command's checker, and gives up on a run that does not end after its
// timeout. Until the abandoned run has ended, every run is a timeout and starts no command, so that
// stuck processes do not pile up.
type abandoningChecker struct {
	command checker
	timeout time.Duration // only for messages: the context ends the run
	limit   int
	// abandoned receives the result of the abandoned run. It is nil if there is no such run.
	abandoned chan result
}

func (c *abandoningChecker) check(ctx context.Context) result {
	if c.abandoned != nil {
		select {
		case <-c.abandoned: // discard the outdated result
			c.abandoned = nil
		default:
			return c.stuckResult()
		}
	}
	ended := make(chan result, 1)
	go func() { ended <- c.command.check(ctx) }()
	select {
	case found := <-ended:
		return found
	case <-ctx.Done():
	}
	select {
	case found := <-ended:
		return found
	case <-time.After(killWait):
		c.abandoned = ended
		return c.stuckResult()
	}
}

func (c *abandoningChecker) stuckResult() result {
	found := timeoutResult(c.timeout, &Tail{})
	found.output = truncate(found.output+"\n\n"+stuckOutput, c.limit)
	return found
}

package check

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/sys/subprocess"
)

// Exit codes with a defined meaning. All others are critical.
const (
	exitPassing = 0
	exitWarning = 1
)

// scriptChecker runs a command on this machine, without a shell.
type scriptChecker struct {
	subprocess.Command
	timeout time.Duration // only for messages: the context ends the run
	limit   int
}

func (c *scriptChecker) check(ctx context.Context) result {
	output := &Tail{Limit: c.limit}
	code, err := c.Run(ctx, nil, output, output)
	switch {
	case ctx.Err() != nil:
		return timeoutResult(c.timeout, output)
	case err != nil:
		return errorResult(err, c.limit)
	}
	found := exitResult(code, output)
	if code != exitPassing {
		if fault := subprocess.ExitFault(c.Args, code); fault != "" {
			found.output = strings.TrimSuffix(found.output, "\n") + "\n" + fault
		}
	}
	return found
}

// exitResult returns the result for an exit code.
func exitResult(code int, output *Tail) result {
	found := result{status: health.Critical, output: output.String(), cause: cause(fmt.Sprint("exit code ", code))}
	switch code {
	case exitPassing:
		found.status = health.Passing
	case exitWarning:
		found.status = health.Warning
	}
	// Never leave the output of a failure empty. Readers of the catalog take a critical check
	// without output for one that has not run yet.
	if code != exitPassing && strings.TrimSpace(found.output) == "" {
		found.output = silentExit(code)
	}
	return found
}

// silentExit returns the output for a command that has failed without printing anything.
func silentExit(code int) string {
	if code < 0 && runtime.GOOS != "windows" {
		return "The command was terminated by a signal and printed no output"
	}
	return fmt.Sprintf("The command returned exit code %d and printed no output", code)
}

// timeoutResult returns the result of a command that exceeded its timeout. It skips
// the thresholds, because a command that hangs is a definite failure.
func timeoutResult(limit time.Duration, output *Tail) result {
	text := fmt.Sprintf("Timed out (%s) running check", limit)
	if output.total > 0 {
		text += "\n\n" + output.String()
	}
	return result{status: health.Critical, output: text, cause: timedOut, skipThresholds: true}
}

package check

import (
	"context"
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/health"
)

// Target provides the health of the node or instance that an alias check follows.
type Target interface {
	// Next returns the state of the target. The first call returns as soon as that is
	// known. Later calls also wait for a change, but at most [AliasInterval]. Next
	// returns an error when ctx ends.
	Next(ctx context.Context) (TargetState, error)
}

// TargetState is the health of a [Target].
type TargetState struct {
	// Found is set if the target exists. The check is critical if it does not.
	Found bool
	// Checks are the checks of the instance and its node. They are shared and must
	// not be modified.
	Checks []*health.Check
}

// aliasChecker copies the health of an instance or a node. Each run waits for a
// change.
type aliasChecker struct {
	node, service string
	target        Target
	failures      int // in a row
	limit         int
}

func newAliasChecker(d *Definition, target Target, limit int) *aliasChecker {
	return &aliasChecker{node: d.AliasNode, service: d.AliasService, target: target, limit: limit}
}

// check returns when the state of the target may have changed, or after several
// failures in a row. It ignores a single failure.
func (c *aliasChecker) check(ctx context.Context) result {
	for {
		if c.failures > 0 {
			backoff.Sleep(ctx, aliasPause(c.failures))
		}
		state, err := c.target.Next(ctx)
		if err == nil {
			c.failures = 0
			return c.evaluate(state)
		}
		c.failures++
		if ctx.Err() != nil || c.failures >= aliasFailures {
			return errorResult(fmt.Errorf("Failure checking the aliased node or service: %w", err), c.limit)
		}
	}
}

// aliasPause returns the delay after a number of failures in a row.
func aliasPause(failures int) time.Duration {
	return backoff.After(failures-aliasQuickRetries, AliasRetry, AliasMaxRetry)
}

// evaluate returns the worst status of the target's checks.
func (c *aliasChecker) evaluate(state TargetState) result {
	if !state.Found {
		return errorResult(fmt.Errorf("Service %s could not be found on node %s", c.service, c.node), c.limit)
	}
	if len(state.Checks) == 0 {
		return result{status: health.Passing, output: "No checks found."}
	}
	for _, status := range []health.Status{health.Critical, health.Warning} {
		for _, of := range state.Checks {
			if of.Status == status {
				output := fmt.Sprintf("Aliased check %q failing: %s", of.Name, of.Output)
				return result{status: status, output: truncate(output, c.limit), cause: cause("check " + of.ID)}
			}
		}
	}
	return result{status: health.Passing, output: "All checks passing."}
}

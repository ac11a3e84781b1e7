package check

import (
	"context"
	"fmt"
	"time"

	"github.com/muster-sd/muster/health"
)

// UnitAdvice ends the output of a check that fails with a timeout or TTL below one millisecond.
const UnitAdvice = `a JSON number counts nanoseconds, so write the duration with a unit, such as "5s"`

// UnitHint explains a duration so short that it was probably sent without a unit. It returns "" for any other.
func UnitHint(field string, d time.Duration) string {
	if d <= 0 || d >= time.Millisecond {
		return ""
	}
	return fmt.Sprintf("the check's %s is only %v; %s", field, d, UnitAdvice)
}

// withHint appends the result of [UnitHint] to an output.
func withHint(output, hint string) string {
	if hint == "" {
		return output
	}
	return output + ": " + hint
}

// hintingChecker adds the result of [UnitHint] to the output of failed runs.
type hintingChecker struct {
	checker
	hint  string
	limit int
}

func (c *hintingChecker) check(ctx context.Context) result {
	found := c.checker.check(ctx)
	if found.status == health.Critical {
		found.output = truncate(withHint(found.output, c.hint), c.limit)
	}
	return found
}

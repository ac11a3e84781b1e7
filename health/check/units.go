package check

import (
	"context"
	"fmt"
	"time"

	"github.com/muster-sd/muster/health"
)

// UnitAdvice is appended to the output of a failed check whose timeout or TTL is below one
// millisecond.
const UnitAdvice = `a JSON number counts nanoseconds, so write the duration with a unit, such as "5s"`

// UnitHint returns a hint for a positive duration below one millisecond, which a client has
// probably sent as a number without a unit. It returns "" for any other duration. field names the
// duration in the hint.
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

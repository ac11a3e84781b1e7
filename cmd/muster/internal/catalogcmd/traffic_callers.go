package catalogcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// callersTimeout bounds the search for callers after a change of a policy. A server asks 10,000 agents in five seconds.
const callersTimeout = 8 * time.Second

// warnOfCallers names the callers that would keep using an instance that a rule excludes, as the rollback of a canary does.
// The change has succeeded, so it ignores errors, such as that of an agent before 0.7.
func (c *trafficClient) warnOfCallers(stderr io.Writer, service string) {
	ctx, cancel := context.WithTimeout(context.Background(), callersTimeout)
	defer cancel()
	switch result, err := c.agent.Consumers(ctx, service, client.ConsumerOptions{}); {
	case err == nil:
		warnOfPassingFalse(stderr, result)
	case errors.Is(err, context.DeadlineExceeded):
		fmt.Fprintf(stderr, "Warning: the search for callers that ignore health has timed out. To repeat it, run: muster consumers %s\n", cli.Printable(service))
	}
}

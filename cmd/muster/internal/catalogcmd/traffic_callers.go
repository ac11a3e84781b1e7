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

// callersTimeout is the timeout for listing a service's consumers after its traffic policy has
// changed. A server needs five seconds to query 10,000 agents.
const callersTimeout = 8 * time.Second

// warnOfCallers warns about the clients of a service that would keep using instances that a traffic
// rule excludes, for example after a canary is rolled back. The policy change has already
// succeeded, so a failure is not an error. For example, agents before 0.7 cannot list the clients.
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

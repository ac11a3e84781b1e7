package clustercmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func healthCommand() *cli.Command {
	return &cli.Command{
		Name:    "health",
		Summary: "Check that the agent is responding",
		Details: `A liveness probe for supervisors and containers. Exits with 0 if the agent responds. That
is true even if the agent has no leader or cannot reach a server, because restarting the
agent would not fix either problem. With -leader, the command is a readiness probe, and
also requires that the agent knows a leader. No ACL token is needed.`,
		Examples: []cli.Example{
			{Description: "In a Dockerfile", Line: `HEALTHCHECK CMD ["/muster", "health"]`},
			{Description: "Wait until the cluster is ready", Line: "until muster health -leader; do sleep 1; done"},
		},
		New: func() cli.Runner { return &healthRunner{} },
	}
}

type healthRunner struct {
	connection cli.Connection
	leader     bool
	timeout    time.Duration
}

func (r *healthRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	flags.BoolVar(&r.leader, "leader", false, "Fail unless the agent knows a leader.")
	flags.DurationVar(&r.timeout, "timeout", healthTimeout, "How long to wait for a response.")
}

func (r *healthRunner) Run(streams cli.Streams, _ []string) error {
	if r.timeout <= 0 {
		return fmt.Errorf("-timeout must be positive, got %s", r.timeout)
	}
	config, err := r.connection.Config()
	if err != nil {
		return err
	}
	config.HttpClient.Transport = printWarnings{config.HttpClient.Transport, streams.Err}
	client, err := api.NewClient(config)
	if err != nil {
		return r.connection.AddressError(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), r.timeout)
	defer cancel()
	// The agent can answer this request by itself, without contacting a server.
	var version map[string]any
	if _, err := client.Raw().Query("/v1/agent/version", &version, (&api.QueryOptions{}).WithContext(ctx)); err != nil {
		return r.unhealthy(err)
	}
	// Without -leader, the command serves as a liveness probe, which must not wait long for the
	// servers. Shorten the timeout for reading the leader's address.
	if !r.leader {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, min(r.timeout, leaderTimeout))
		defer cancel()
	}
	leader, err := client.Status().LeaderWithQueryOptions(r.connection.QueryOptions().WithContext(ctx))
	switch {
	case err != nil && r.leader:
		return r.unhealthy(err)
	case leader == "" && r.leader:
		return fmt.Errorf("the agent at %s is running but has no known leader", r.connection.ServerAddress())
	case err != nil:
		fmt.Fprintf(streams.Out, "The agent is running. Cannot determine the leader: %v\n", err)
	case leader == "":
		fmt.Fprintln(streams.Out, "The agent is running. It has no known leader.")
	default:
		fmt.Fprintf(streams.Out, "The agent is running. The leader is %s.\n", leader)
	}
	return nil
}

// printWarnings prints the warnings in the agent's response headers, which the client library hides.
type printWarnings struct {
	next http.RoundTripper
	to   io.Writer
}

func (p printWarnings) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := p.next.RoundTrip(request)
	if err == nil {
		for _, warning := range response.Header.Values("X-Muster-Warning") {
			fmt.Fprintln(p.to, "Warning:", cli.Printable(warning))
		}
	}
	return response, err
}

// unhealthy returns the command's error for a probe request that failed with err.
func (r *healthRunner) unhealthy(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return cli.WithAdvice(fmt.Errorf("the agent at %s did not respond within %s", r.connection.ServerAddress(), r.timeout), cli.TimeoutAdvice)
	}
	return fmt.Errorf("the agent at %s is not healthy: %w", r.connection.ServerAddress(), err)
}

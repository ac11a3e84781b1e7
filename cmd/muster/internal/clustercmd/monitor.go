package clustercmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/url"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func monitorCommand() *cli.Command {
	return &cli.Command{
		Name:    "monitor",
		Summary: "Follow the log of the agent",
		Details: `Prints what is logged from now on until it is interrupted, and exits with 0 then,
or with 1 if the agent ends.`,
		Examples: []cli.Example{
			{Description: "What it logs", Line: "muster monitor"},
			{Description: "More of it than it writes itself, as JSON", Line: "muster monitor -log-level=debug -log-json"},
		},
		New: func() cli.Runner { return &monitorRunner{} },
	}
}

type monitorRunner struct {
	connection cli.Connection
	level      string
	json       bool
}

func (r *monitorRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	flags.StringVar(&r.level, "log-level", "", "The least `level` to show: trace, debug, info, warn or error. The agent's default is info.")
	flags.BoolVar(&r.json, "log-json", false, "Print JSON, one object a line.")
}

func (r *monitorRunner) Run(streams cli.Streams, _ []string) error {
	ctx, stop := streams.UntilInterrupted()
	defer stop()
	return r.follow(ctx, streams.Out)
}

// follow copies the log until ctx ends, which is no error, or the agent ends.
func (r *monitorRunner) follow(ctx context.Context, w io.Writer) error {
	parameters := url.Values{}
	if r.level != "" {
		parameters.Set("loglevel", r.level)
	}
	if r.json {
		parameters.Set("logjson", "true")
	}
	log, err := r.connection.Open(ctx, "/v1/agent/monitor", parameters)
	if err == nil {
		log.IdleTimeout = 0 // an idle agent logs nothing
		defer log.Close()
		if _, err = io.Copy(w, log); err == nil {
			err = errors.New("the agent ended the stream")
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("cannot follow the log of the agent: %w", err)
}

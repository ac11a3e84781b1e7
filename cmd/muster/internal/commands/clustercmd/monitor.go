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
		Summary: "Stream the agent's log",
		Details: `Prints new log messages. Exits with 0 when interrupted, or with 1 if the agent stops.`,
		Examples: []cli.Example{
			{Description: "Stream the log", Line: "muster monitor"},
			{Description: "Stream debug messages as JSON, regardless of the agent's log level", Line: "muster monitor -log-level=debug -log-json"},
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
	flags.StringVar(&r.level, "log-level", "", "The minimum log `level`: trace, debug, info, warn or error. Default: info.")
	flags.BoolVar(&r.json, "log-json", false, "Print one JSON object per line.")
}

func (r *monitorRunner) Run(streams cli.Streams, _ []string) error {
	ctx, stop := streams.UntilInterrupted()
	defer stop()
	return r.follow(ctx, streams.Out)
}

// follow copies the log until ctx is canceled, which is not an error, or the agent stops.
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
	return fmt.Errorf("cannot stream the agent's log: %w", err)
}

// Package democmd implements the demo command, which runs a cluster with sample services on the
// loopback address. The agents are child processes, and the services run in the command's process.
package democmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{{
		Name:      "demo",
		Summary:   "Run a local cluster with sample services",
		Arguments: "[kill NAME | repair]",
		MaxArgs:   2,
		Details: `Starts three servers, two client agents and a few services on 127.0.0.1, and prints their
addresses. The client agent app-1 serves HTTP, the Web UI, DNS, etcd and ZooKeeper on the
usual ports. The cluster has no ACLs or encryption. Ctrl-C stops it and removes its data.

In another terminal, "kill NAME" stops an instance or an agent of the running demo; the
name "leader" selects the current leader. "repair" restarts everything that has stopped.`,
		Examples: []cli.Example{
			{Description: "Start the cluster", Line: "muster demo"},
			{Description: "Break an instance", Line: "muster demo kill web-2"},
			{Description: "Kill the leader", Line: "muster demo kill leader"},
			{Description: "Restart both", Line: "muster demo repair"},
		},
		New: func() cli.Runner { return runner{} },
	}}
}

type runner struct{}

func (runner) Define(*flag.FlagSet) {}

func (runner) Run(streams cli.Streams, args []string) error {
	switch {
	case len(args) == 0:
		return run(streams.ForLog())
	case len(args) == 2 && args[0] == "kill":
		return control(streams, "/kill?name="+url.QueryEscape(args[1]))
	case len(args) == 1 && args[0] == "repair":
		return control(streams, "/repair")
	}
	return fmt.Errorf(`unknown arguments %q: run "muster demo", "muster demo kill NAME" or "muster demo repair"`, args)
}

// run runs the demo until a signal arrives.
func run(streams cli.Streams) (err error) {
	var hangUp []os.Signal
	if !signal.Ignored(syscall.SIGHUP) { // keep ignoring SIGHUP if started with nohup
		hangUp = append(hangUp, syscall.SIGHUP)
	}
	ctx, stop := streams.UntilInterrupted(hangUp...)
	defer stop()
	cli.IgnoreSignals()

	if err := checkPorts(allPorts()); err != nil {
		return err
	}
	parent, err := filepath.Abs(os.TempDir())
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(parent, "muster-demo-")
	if err != nil {
		return fmt.Errorf("cannot create a temporary directory: %w", err)
	}
	// If the demo is killed with SIGKILL, its agents stop too, but this directory remains.
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	fmt.Fprintln(streams.Out, "Starting three servers and two client agents...")
	c := &cluster{dir: dir, parts: map[string]*part{}}
	defer c.close()
	if err := c.open(ctx); err != nil && ctx.Err() == nil {
		return err
	}
	if ctx.Err() == nil {
		printGuide(streams.Out, streams.Invocation(), dir, os.Environ())
	}
	<-ctx.Done()
	return nil
}

// control sends a request to the running demo and prints the response.
func control(streams cli.Streams, path string) error {
	ctx, cancel := context.WithTimeout(context.Background(), controlTimeout)
	defer cancel()
	text, err := call(ctx, http.MethodPut, controlPort, path, "")
	if cli.IsUnreachable(err) {
		return fmt.Errorf(`no demo responds at %s; start one with "muster demo"`, address(controlPort))
	}
	fmt.Fprint(streams.Out, text)
	return err
}

package clustercmd

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math"
	"net/http"
	"strconv"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/unit"
)

func reloadCommand() *cli.Command {
	return &cli.Command{
		Name:    "reload",
		Summary: "Reload the agent's configuration",
		Details: `Applies the reloadable settings, and lists the applied changes, those that require a
restart, and any new warnings. If the configuration is invalid, the command reports the
error and the agent keeps its current configuration.`,
		Examples: []cli.Example{{Description: "Validate the configuration, then reload it", Line: "muster validate /etc/muster.d && muster reload"}},
		New: func() cli.Runner {
			return &reloadRunner{}
		},
	}
}

type reloadRunner struct {
	connection cli.Connection
	pid        int
}

func (r *reloadRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	flags.Func("pid", "Reload the agent with this process `ID` directly, without using the HTTP API. Intended for ExecReload in a systemd unit.", func(text string) (err error) {
		r.pid, err = strconv.Atoi(text)
		if err != nil || r.pid < 1 || r.pid > math.MaxInt32 {
			return errors.New("must be a positive 32-bit integer")
		}
		return nil
	})
}

func (r *reloadRunner) Run(streams cli.Streams, _ []string) error {
	if r.pid != 0 {
		return reloadProcess(streams, r.pid)
	}
	config, err := r.connection.Config()
	if err != nil {
		return err
	}
	// The agent reports the result of the reload in a response header. The client library does not
	// expose the headers, so record them in the transport.
	headers := &headerTransport{base: config.HttpClient.Transport}
	config.HttpClient.Transport = headers
	client, err := api.NewClient(config)
	if err != nil {
		return r.connection.AddressError(err)
	}
	if err := client.Agent().Reload(); err != nil {
		if status, _ := errors.AsType[api.StatusError](err); status.Code == http.StatusForbidden {
			err = fmt.Errorf(`%w; on the agent's host, "sudo systemctl reload muster" needs no token`, err)
		}
		return fmt.Errorf("cannot reload the configuration: %w", err)
	}
	fmt.Fprintln(streams.Out, "Configuration reload triggered")
	printReloadReport(streams, headers.last.Get("X-Muster-Reload"))
	return nil
}

func reloadProcess(streams cli.Streams, pid int) error {
	report, err := unit.Reload(pid)
	if err != nil {
		return fmt.Errorf("cannot reload the configuration: %w", err)
	}
	if report == nil {
		fmt.Fprintf(streams.Out, "Sent SIGHUP to process %d, which has no reload socket. Its log has the result.\n", pid)
		return nil
	}
	text, err := json.Marshal(report)
	printReloadReport(streams, string(text))
	return err
}

// headerTransport records the headers of the last response.
type headerTransport struct {
	base http.RoundTripper
	last http.Header
}

// RoundTrip sends the request through the base transport, and records the response headers.
func (t *headerTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := t.base.RoundTrip(request)
	if err == nil {
		t.last = response.Header
	}
	return response, err
}

// printReloadReport prints the changes and warnings of a reload, given the JSON from the
// X-Muster-Reload header. It prints nothing if header is empty, as it is for a Consul agent.
func printReloadReport(streams cli.Streams, header string) {
	w := streams.Out
	var report struct {
		Applied, Restart   []struct{ Key, Text string }
		Warnings           []string
		More, MoreWarnings int
	}
	if header == "" || json.Unmarshal([]byte(header), &report) != nil {
		return
	}
	if len(report.Applied)+len(report.Restart)+report.More == 0 {
		fmt.Fprintln(w, "Nothing changed")
	}
	for _, change := range report.Applied {
		fmt.Fprintf(w, "Applied: %s: %s\n", cli.Printable(change.Key), cli.Printable(change.Text))
	}
	for _, change := range report.Restart {
		fmt.Fprintf(w, "Needs a restart: %s: %s\n", cli.Printable(change.Key), cli.Printable(change.Text))
	}
	if report.More > 0 {
		fmt.Fprintf(w, "%d more changes are listed in the agent's log\n", report.More)
	}
	for _, warning := range report.Warnings {
		fmt.Fprintf(streams.Err, "Warning: %s\n", cli.Printable(warning))
	}
	if report.MoreWarnings > 0 {
		fmt.Fprintf(streams.Err, "%d more warnings are listed in the agent's log\n", report.MoreWarnings)
	}
}

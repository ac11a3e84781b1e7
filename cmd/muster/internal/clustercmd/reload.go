package clustercmd

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func reloadCommand() *cli.Command {
	return &cli.Command{
		Name:    "reload",
		Summary: "Let the agent read its configuration again",
		Details: `Takes over what may change while the agent runs, and names it, and also what waits
for a restart. If something is wrong with the configuration, the command says what and
the agent stays as it is.`,
		Examples: []cli.Example{{Description: "Check, then take over", Line: "muster validate /etc/muster.d && muster reload"}},
		New: func() cli.Runner {
			return &reloadRunner{}
		},
	}
}

type reloadRunner struct{ connection cli.Connection }

func (r *reloadRunner) Define(flags *flag.FlagSet) { r.connection.Define(flags) }

func (r *reloadRunner) Run(streams cli.Streams, _ []string) error {
	config, err := r.connection.Config()
	if err != nil {
		return err
	}
	// The client keeps the headers of this answer to itself.
	headers := &headerTransport{base: config.HttpClient.Transport}
	config.HttpClient.Transport = headers
	client, err := api.NewClient(config)
	if err != nil {
		return r.connection.AddressError(err)
	}
	if err := client.Agent().Reload(); err != nil {
		return fmt.Errorf("cannot reload the configuration: %w", err)
	}
	fmt.Fprintln(streams.Out, "Configuration reload triggered")
	printReloadReport(streams.Out, headers.last.Get("X-Muster-Reload"))
	return nil
}

// headerTransport remembers the headers of the last answer.
type headerTransport struct {
	base http.RoundTripper
	last http.Header
}

// RoundTrip sends one request.
func (t *headerTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := t.base.RoundTrip(request)
	if err == nil {
		t.last = response.Header
	}
	return response, err
}

// printReloadReport prints what a reload led to, as the agent tells it. Agents
// that are not Muster tell nothing.
func printReloadReport(w io.Writer, header string) {
	var report struct {
		Applied, Restart []struct{ Key, Text string }
		More             int
	}
	if header == "" || json.Unmarshal([]byte(header), &report) != nil {
		return
	}
	if len(report.Applied)+len(report.Restart)+report.More == 0 {
		fmt.Fprintln(w, "Nothing changed")
	}
	for _, change := range report.Applied {
		fmt.Fprintf(w, "Taken over: %s: %s\n", cli.Printable(change.Key), cli.Printable(change.Text))
	}
	for _, change := range report.Restart {
		fmt.Fprintf(w, "Needs a restart: %s: %s\n", cli.Printable(change.Key), cli.Printable(change.Text))
	}
	if report.More > 0 {
		fmt.Fprintf(w, "And %d more, which the agent's log names\n", report.More)
	}
}

func leaveCommand() *cli.Command {
	return &cli.Command{
		Name:    "leave",
		Summary: "Let the agent leave its cluster and stop",
		Details: `Others see that it left, instead of that it failed; what it registered is removed.`,
		Examples: []cli.Example{
			{Description: "The agent on this machine", Line: "muster leave"},
		},
		New: func() cli.Runner {
			return &requestRunner{doing: "leave the cluster", done: "Graceful leave complete", request: (*api.Agent).Leave}
		},
	}
}

// requestRunner asks the agent for one thing, which has neither data nor answer.
type requestRunner struct {
	connection cli.Connection
	doing      string // what is asked, after "cannot"
	done       string // the line that tells of success
	request    func(*api.Agent) error
}

func (r *requestRunner) Define(flags *flag.FlagSet) { r.connection.Define(flags) }

func (r *requestRunner) Run(streams cli.Streams, _ []string) error {
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	if err := r.request(client.Agent()); err != nil {
		return fmt.Errorf("cannot %s: %w", r.doing, err)
	}
	fmt.Fprintln(streams.Out, r.done)
	return nil
}

package catalogcmd

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"net/url"
	"time"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/text/shell"
	"github.com/muster-sd/muster/internal/text/wording"
)

func dnsCommand() *cli.Command {
	return &cli.Command{
		Name:      "dns",
		Summary:   "Explain the DNS answer for a name",
		Arguments: "NAME [TYPE]",
		MinArgs:   1,
		MaxArgs:   2,
		Details: `Shows the agent's DNS answer, the excluded instances and the reason for each, the
setting that determines the TTL, and any truncation. The record type defaults to A. An
IP address is a reverse lookup. Results are filtered by your token's ACLs.

Exits with 0 if the answer contains records, and with 1 otherwise.`,
		Examples: []cli.Example{
			{Description: "Look up the addresses of a service", Line: "muster dns web.service.consul"},
			{Description: "Include ports and weights", Line: "muster dns web.service.consul SRV"},
			{Description: "Print JSON", Line: "muster dns -format=json web.service.consul"},
		},
		New: func() cli.Runner { return &dnsRunner{} },
	}
}

type dnsRunner struct {
	connection cli.Connection
	format     cli.Format
}

func (r *dnsRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.UseNodeToken()
	r.format.Define(flags)
}

// dnsResponse is the agent's explanation of a DNS answer. Its fields are in the same order as in
// the agent's JSON.
type dnsResponse struct {
	Agent, Name, Type, Code string
	Text                    string `json:",omitempty"`
	Answers                 []struct {
		Name, Type string
		TTL        uint32
		Data       string
	}
	TTLFrom string `json:",omitempty"`
	Replies []struct {
		Client    string
		Answers   int
		Truncated bool
		Limit     string `json:",omitempty"`
	}
	Service   string `json:",omitempty"`
	Instances []struct {
		Node, ServiceID, Address string
		Port                     int
		Answered                 bool
		Weight                   int
		Checks                   []string
		Reason                   string `json:",omitempty"`
		Denied                   bool   `json:",omitempty"`
		OtherFamily              bool   `json:",omitempty"`
	}
	LocalOnly  []client.LocalOnlyInstance `json:",omitempty"`
	Suggestion string                     `json:",omitempty"`
	Stale      string                     `json:",omitempty"`
	Hidden     string                     `json:",omitempty"`
	Held       []client.HeldInstance      `json:",omitempty"`
}

func (r *dnsRunner) Run(streams cli.Streams, args []string) error {
	query := url.Values{}
	if len(args) > 1 {
		query.Set("type", args[1])
	}
	// The client library does not support this endpoint.
	response := new(dnsResponse)
	err := r.connection.GetJSON("/v1/agent/why/dns/"+url.PathEscape(args[0]), query, response)
	if err != nil {
		return fmt.Errorf("cannot explain the DNS answer for %q: %w", args[0], err)
	}
	if len(response.Answers) == 0 {
		r.connection.HintTokenless(streams.Err, instancePermissions)
	}
	if r.format == cli.FormatJSON {
		err = cli.PrintJSON(streams.Out, response)
	} else {
		err = response.print(streams.Out)
	}
	r.connection.HintIfFiltered(streams.Err, instancePermissions)
	if err == nil && len(response.Answers) == 0 {
		printSuggestion(streams.Err, r.suggestion(response))
		return cli.ExitStatus(cli.ExitFailed)
	}
	return err
}

// suggestion returns the name that the user probably meant, or "".
func (r *dnsRunner) suggestion(a *dnsResponse) string {
	if a.Code == "NXDOMAIN" && a.Service != "" && len(a.Instances)+len(a.LocalOnly) == 0 {
		if meant := similarService(&r.connection, a.Service); meant != "" {
			return withService(a.Name, a.Service, meant)
		}
	}
	return a.Suggestion
}

// print writes the summary, records, excluded instances, TTL and truncation.
func (a *dnsResponse) print(w io.Writer) error {
	out := bufio.NewWriter(w)
	line := func(format string, args ...any) { fmt.Fprintf(out, format+"\n", args...) }
	switch {
	case len(a.Answers) > 0:
		line("%s %s: %s from agent %s over TCP.", cli.Printable(a.Name), cli.Printable(a.Type), wording.Count(len(a.Answers), "record", "records"), cli.Printable(a.Agent))
	case a.Hidden != "":
		line("%s %s: no answer is visible to your token.", cli.Printable(a.Name), cli.Printable(a.Type))
	case a.Code == "":
		line("%s %s: %s.", cli.Printable(a.Name), cli.Printable(a.Type), cli.Printable(a.Text))
	default:
		line("%s %s: no answer (%s): %s.", cli.Printable(a.Name), cli.Printable(a.Type), cli.Printable(a.Code), cli.Printable(a.Text))
	}
	for _, r := range limited(a.Answers, shownRows, false) {
		line("  %s %d %s %s", cli.Printable(r.Name), r.TTL, cli.Printable(r.Type), cli.Printable(r.Data))
	}
	printMoreRows(out, len(a.Answers))
	if len(a.Answers) > 0 && a.Text != "" {
		line("\nNote: %s.", cli.Printable(a.Text))
	}
	printUnconfirmed(out, a.Stale, a.Held)
	if a.Hidden != "" {
		line("\nACLs may hide records: %s. DNS clients use the agent's DNS token instead.", cli.Printable(a.Hidden))
		line("To see their answer, use dig, or pass another token with -token-file.")
	}
	a.printExcluded(out)
	for _, in := range limited(a.LocalOnly, shownRows, false) {
		line("\n%s on %s is not in the catalog: %s.", cli.Printable(in.ServiceID), cli.Printable(in.Node), cli.Printable(in.Cause))
		line("  To fix this, %s.", cli.Printable(in.Fix))
	}
	printMoreRows(out, len(a.LocalOnly))
	if a.TTLFrom != "" && (a.Hidden == "" || len(a.Answers) > 0) {
		line("\nTTL: %s.", a.ttl())
	}
	for _, r := range a.Replies {
		if r.Limit == "" {
			continue
		}
		again := "without the truncation flag"
		if r.Truncated {
			again = "with the truncation flag to retry over TCP"
		}
		if r.Client == "TCP" {
			again = "as on any transport"
		}
		line("Truncated: clients using %s receive %s, %s: the limit is %s.", cli.Printable(r.Client), wording.Count(r.Answers, "record", "records"), again, cli.Printable(r.Limit))
	}
	return out.Flush()
}

// printExcluded lists the service's instances that have no record in the answer, with the reason.
// If there are more than shownRows, instances with the same reason share a line.
func (a *dnsResponse) printExcluded(out io.Writer) {
	var rows, reasons, otherFamily []string
	names := map[string][]string{}
	for _, in := range a.Instances {
		switch name := fmt.Sprintf("%s on %s (%s)", in.ServiceID, in.Node, hostPort(in.Address, in.Port)); {
		case in.OtherFamily:
			otherFamily = append(otherFamily, name)
		case !in.Answered:
			if names[in.Reason] == nil {
				reasons = append(reasons, in.Reason)
			}
			rows, names[in.Reason] = append(rows, name+": "+in.Reason), append(names[in.Reason], name)
		}
	}
	if len(otherFamily) > 0 {
		fmt.Fprintf(out, "\nAvailable only in the other address family: %s.\n", cli.Printable(firstNames(otherFamily)))
	}
	if len(rows) == 0 {
		return
	}
	if len(rows) > shownRows {
		rows = nil
		for _, reason := range reasons {
			rows = append(rows, firstNames(names[reason])+": "+reason)
		}
	}
	fmt.Fprintln(out, "\nExcluded:")
	for _, row := range limited(rows, shownRows, false) {
		fmt.Fprintf(out, "  %s.\n", cli.Printable(row))
	}
	printMoreRows(out, len(rows))
	fmt.Fprintf(out, "  For details, run: muster why %s\n", cli.Printable(shell.Operand(a.Service)))
}

// ttl describes the TTL and the setting that determines it.
func (a *dnsResponse) ttl() string {
	if len(a.Answers) == 0 {
		return "the " + cli.Printable(a.TTLFrom) + " setting controls negative caching"
	}
	return fmt.Sprintf("%s, from %s", time.Duration(a.Answers[0].TTL)*time.Second, cli.Printable(a.TTLFrom))
}

package catalogcmd

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/url"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func dnsCommand() *cli.Command {
	return &cli.Command{
		Name:      "dns",
		Summary:   "Say what DNS answers for a name, and why",
		Arguments: "<name> [type]",
		MinArgs:   1,
		MaxArgs:   2,
		Details: `The agent that is asked answers as its DNS does, and tells which instances are left
out and why, which setting the TTL comes from, and what a limit of size cut. The type
of the records is A unless it is given. An IP address stands for its own name in DNS.
What your token may not see is missing.

Exits with 0 if there is an answer, else with 1.`,
		Examples: []cli.Example{
			{Description: "The addresses of a service", Line: "muster dns web.service.consul"},
			{Description: "Its ports and weights", Line: "muster dns web.service.consul SRV"},
			{Description: "For programs", Line: "muster dns -format=json web.service.consul"},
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
	r.format.Define(flags)
}

// dnsAnswer is what the agent says, in its own order.
type dnsAnswer struct {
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
	}
}

func (r *dnsRunner) Run(streams cli.Streams, args []string) error {
	query := url.Values{}
	if len(args) > 1 {
		query.Set("type", args[1])
	}
	answer, err := r.ask(args[0], query)
	if err != nil {
		return fmt.Errorf("cannot learn what DNS answers for %q: %w", args[0], err)
	}
	if r.format == cli.FormatJSON {
		err = cli.PrintJSON(streams.Out, answer)
	} else {
		err = answer.print(streams.Out)
	}
	if err == nil && len(answer.Answers) == 0 {
		return cli.ExitStatus(cli.ExitFailed)
	}
	return err
}

// ask asks the agent. The client library does not know the question.
func (r *dnsRunner) ask(name string, query url.Values) (*dnsAnswer, error) {
	body, err := r.connection.Open(context.Background(), "/v1/agent/why/dns/"+url.PathEscape(name), query)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	text, err := cli.ReadLimited(body, cli.MaxData)
	if err != nil {
		return nil, err
	}
	answer := new(dnsAnswer)
	if err := json.Unmarshal(text, answer); err != nil {
		return nil, fmt.Errorf("the answer cannot be read: %w", err)
	}
	return answer, nil
}

// print writes the verdict, the records, what was left out of them, and what bears on them.
func (a *dnsAnswer) print(w io.Writer) error {
	out := bufio.NewWriter(w)
	line := func(format string, args ...any) { fmt.Fprintf(out, format+"\n", args...) }
	switch {
	case len(a.Answers) > 0:
		line("%s %s: %s, as the agent of %s answers by TCP.", cli.Printable(a.Name), cli.Printable(a.Type), records(len(a.Answers)), cli.Printable(a.Agent))
	case a.Code == "":
		line("%s %s: %s.", cli.Printable(a.Name), cli.Printable(a.Type), cli.Printable(a.Text))
	default:
		line("%s %s: no answer (%s): %s.", cli.Printable(a.Name), cli.Printable(a.Type), cli.Printable(a.Code), cli.Printable(a.Text))
	}
	for _, r := range a.Answers {
		line("  %s %d %s %s", cli.Printable(r.Name), r.TTL, cli.Printable(r.Type), cli.Printable(r.Data))
	}
	left := 0
	for _, in := range a.Instances {
		if in.Answered {
			continue
		}
		if left++; left == 1 {
			line("\nLeft out:")
		}
		line("  %s on %s (%s): %s.", cli.Printable(in.ServiceID), cli.Printable(in.Node), cli.Printable(place(in.Address, in.Port)), cli.Printable(in.Reason))
	}
	if left > 0 {
		line("  More of them: muster why %s", cli.Printable(a.Service))
	}
	if a.TTLFrom != "" {
		line("\nTTL: %s.", a.ttl())
	}
	for _, r := range a.Replies {
		if r.Limit == "" {
			continue
		}
		again := "and are not told that there are more"
		if r.Truncated {
			again = "and are told to ask again by TCP"
		}
		if r.Client == "TCP" {
			again = "whatever they ask by"
		}
		line("Cut: clients that ask by %s get %s, %s: the limit is %s.", cli.Printable(r.Client), records(r.Answers), again, cli.Printable(r.Limit))
	}
	return out.Flush()
}

// ttl says how long the reply may be cached, and where that comes from.
func (a *dnsAnswer) ttl() string {
	if len(a.Answers) == 0 {
		return "that there is no answer may be cached for as long as " + cli.Printable(a.TTLFrom) + " says"
	}
	return fmt.Sprintf("%s, from %s", time.Duration(a.Answers[0].TTL)*time.Second, cli.Printable(a.TTLFrom))
}

func records(n int) string {
	if n == 1 {
		return "1 record"
	}
	return fmt.Sprintf("%d records", n)
}

package catalogcmd

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
)

func trafficCommand() *cli.Command {
	return &cli.Command{
		Name:     "traffic",
		Summary:  "Set weights, drain instances, and configure fail-open and zone preference",
		Details:  "A traffic policy overrides the weights of a service's instances without changing their\nregistrations.",
		Examples: []cli.Example{{Description: "Drain the instances on a node", Line: "muster traffic set -node=app-1 -weight=0 web"}},
		Children: []*cli.Command{
			{
				Name:      "delete",
				Summary:   "Delete the traffic policy of a service",
				Arguments: "SERVICE",
				MinArgs:   1,
				MaxArgs:   1,
				Details:   "All instances, including drained ones, return to their registered weights.",
				Examples:  []cli.Example{{Description: "Delete a policy", Line: "muster traffic delete web"}},
				New:       func() cli.Runner { return &trafficDeleteRunner{} },
			},
			{
				Name:     "list",
				Summary:  "List the traffic policies",
				Details:  "The table also shows which services are failing open.",
				Examples: []cli.Example{{Description: "List all policies", Line: "muster traffic list"}},
				New:      func() cli.Runner { return &trafficListRunner{} },
			},
			trafficSetCommand(),
			{
				Name:      "show",
				Summary:   "Show a service's traffic policy and each instance's share of traffic",
				Arguments: "SERVICE",
				MinArgs:   1,
				MaxArgs:   1,
				Details: `The shares are those that the DNS and xDS clients of the agent get. The JSON
format prints only the policy, which "traffic set" accepts.`,
				Examples: []cli.Example{{Description: "Show the weights and shares", Line: "muster traffic show web"}},
				New:      func() cli.Runner { return &trafficShowRunner{} },
			},
			trafficUnsetCommand(),
		},
	}
}

type trafficDeleteRunner struct{ trafficClient }

func (r *trafficDeleteRunner) Run(streams cli.Streams, args []string) error {
	policy, err := r.policy(args[0])
	if err != nil {
		return err
	}
	// Delete in any case, because the read may be stale or filtered by ACLs.
	if _, err := r.write(http.MethodDelete, args[0], url.Values{}, nil); err != nil {
		return err
	}
	if policy.ModifyIndex == 0 {
		fmt.Fprintf(streams.Out, "%s has no traffic policy.\n", cli.Printable(args[0]))
		return nil
	}
	fmt.Fprintf(streams.Out, "Deleted the traffic policy of %s.\n", cli.Printable(args[0]))
	return nil
}

type trafficShowRunner struct {
	trafficClient
	format cli.Format
}

func (r *trafficShowRunner) Define(flags *flag.FlagSet) {
	r.trafficClient.Define(flags)
	r.format.Define(flags)
}

func (r *trafficShowRunner) Run(streams cli.Streams, args []string) error {
	if r.format != cli.FormatJSON {
		_, _, err := r.show(streams, args[0])
		return err
	}
	policy, err := r.policy(args[0])
	if err != nil {
		return err
	}
	return cli.PrintJSON(streams.Out, policy)
}

type trafficListRunner struct{ trafficShowRunner }

func (r *trafficListRunner) Run(streams cli.Streams, _ []string) error {
	var policies []health.TrafficPolicy
	if err := getJSON(&r.connection, "/v1/traffic", &policies); err != nil {
		return fmt.Errorf("cannot list the traffic policies: %w", err)
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, policies)
	}
	rows := [][]string{{"Service", "Rules", "MinHealthyPercent", "FailingOpen"}}
	for _, p := range policies {
		entries, err := r.instances(p.Service)
		if err != nil {
			return err
		}
		rows = append(rows, []string{cli.Printable(p.Service), strconv.Itoa(len(p.Weights)), strconv.Itoa(p.MinHealthyPercent), strconv.FormatBool(failingOpen(entries))})
	}
	cli.PrintTable(streams.Out, rows, cli.TableGap)
	return nil
}

func failingOpen(entries []health.Entry) bool {
	return slices.ContainsFunc(entries, func(e health.Entry) bool { return e.FailOpen })
}

// show prints the policy of a service and its effect, and returns what it read.
func (c *trafficClient) show(streams cli.Streams, service string) (*health.TrafficPolicy, []instance, error) {
	policy, err := c.policy(service)
	if err != nil {
		return nil, nil, err
	}
	entries, err := c.instances(service)
	if err != nil {
		return nil, nil, err
	}
	printPolicy(streams.Out, policy, entries)
	if len(entries) == 0 {
		fmt.Fprintf(streams.Err, "Warning: %s has no instances, or ACLs hide them.\n", cli.Printable(service))
		return policy, nil, nil
	}
	shares, err := c.shares(service)
	if err != nil {
		return nil, nil, err
	}
	instances := shares.join(entries)
	printShares(streams.Out, instances)
	for _, note := range shares.Notes {
		fmt.Fprintf(streams.Out, "\n%s\n", cli.Printable(note))
	}
	if len(shares.Instances) > 0 && !slices.ContainsFunc(instances, func(in instance) bool { return in.Share > 0 }) {
		shares.Warnings = append(shares.Warnings, fmt.Sprintf("no instance of %s receives traffic.", service))
	}
	for _, warning := range shares.Warnings {
		fmt.Fprintf(streams.Err, "Warning: %s\n", cli.Printable(warning))
	}
	for _, rule := range policy.Weights {
		alone := health.TrafficPolicy{Weights: []health.WeightRule{rule}}
		if !slices.ContainsFunc(entries, func(e health.Entry) bool { return alone.Match(e.Service) == 0 }) {
			fmt.Fprintf(streams.Err, "Warning: the rule %s matches none of these instances.\n", cli.Printable(selectorText(rule)))
		}
		if rule.Drains() && rule != (health.WeightRule{}) && slices.ContainsFunc(entries, func(e health.Entry) bool {
			return alone.Match(e.Service) == 0 && !policy.Weights[policy.Match(e.Service)].Drains()
		}) {
			fmt.Fprintf(streams.Err, "Warning: the rule %s does not drain all its instances, because an earlier rule matches first.\n", cli.Printable(selectorText(rule)))
		}
	}
	return policy, instances, nil
}

func printPolicy(out io.Writer, p *health.TrafficPolicy, entries []health.Entry) {
	matches := make([]int, len(p.Weights))
	for _, e := range entries {
		if i := p.Match(e.Service); i >= 0 {
			matches[i]++
		}
	}
	rows := [][]string{{"Rule", "Weight", "Instances"}}
	for i, r := range p.Weights {
		weight := strconv.Itoa(r.Weight)
		if r.Percent > 0 {
			weight = fmt.Sprintf("%v%%", r.Percent)
		}
		rows = append(rows, []string{cli.Printable(selectorText(r)), weight, strconv.Itoa(matches[i])})
	}
	if len(p.Weights) == 0 {
		fmt.Fprintln(out, "No rules: instances have their registered weights.")
	} else {
		cli.PrintTable(out, rows, cli.TableGap)
	}
	switch {
	case failingOpen(entries):
		fmt.Fprintf(out, "\nFAILING OPEN: fewer than %d%% of the instances are healthy.\n", p.MinHealthyPercent)
	case p.MinHealthyPercent > 0:
		fmt.Fprintf(out, "\nFails open if fewer than %d%% of the instances are healthy.\n", p.MinHealthyPercent)
	}
	switch {
	case p.PreferZone:
		fmt.Fprintf(out, "\nPrefers the caller's zone, up to an overload of %d%%.\n", p.Overload())
	case p.MaxOverloadPercent > 0:
		fmt.Fprintf(out, "\nThe overload limit of %d%% has no effect without -prefer-zone.\n", p.MaxOverloadPercent)
	}
}

// selectorText returns the flags that select a rule.
func selectorText(r health.WeightRule) string {
	var flags []string
	for _, s := range [][2]string{{"-tag=", r.Tag}, {"-node=", r.Node}, {"-id=", r.ServiceID}} {
		if s[1] != "" {
			flags = append(flags, s[0]+s[1])
		}
	}
	if flags == nil {
		return "-all"
	}
	return strings.Join(flags, " ")
}

// printShares prints the instances with the shares that the agent has computed.
func printShares(out io.Writer, instances []instance) {
	rows := [][]string{{"Node", "ID", "Status", "Weight", "Share"}}
	zoned := slices.ContainsFunc(instances, func(in instance) bool { return in.Zone() != "" })
	if zoned {
		rows[0] = append(rows[0], "Zone")
	}
	for _, in := range instances {
		weight, share := strconv.Itoa(in.instanceShare.Weight), fmt.Sprintf("%.1f%%", 100*in.Share)
		switch in.Reason {
		case health.Drained:
			share = "drained"
		case "": // the agent is older, or the instance is new
			weight, share = "-", "-"
		}
		row := []string{cli.Printable(in.Service.Node), cli.Printable(in.Service.ID), string(in.Worst()), weight, share}
		if zoned {
			row = append(row, cli.Printable(cmp.Or(in.Zone(), "-")))
		}
		rows = append(rows, row)
	}
	fmt.Fprintln(out)
	cli.PrintTable(out, rows, cli.TableGap)
}

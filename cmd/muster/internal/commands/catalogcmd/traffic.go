package catalogcmd

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
)

func trafficCommand() *cli.Command {
	return &cli.Command{
		Name:    "traffic",
		Summary: "Control how a service's traffic is divided among its instances",
		Details: `A traffic policy overrides the weights of a service's instances without changing their
registrations. To take a host or an instance out of service, use "muster drain", which
does not change the policy, and refuses to drain a service's last instance unless you
force it.`,
		Examples: []cli.Example{{Description: "Send 5% of the traffic to a canary", Line: "muster traffic set -tag=canary -percent=5 web"}},
		Children: []*cli.Command{
			{
				Name:      "delete",
				Summary:   "Delete the traffic policy of a service",
				Arguments: "SERVICE",
				MinArgs:   1,
				MaxArgs:   1,
				Details:   "All instances, including those with weight 0, return to their registered weights. The\nsettings of -weight-meta and -weight-tag are deleted too.",
				Examples:  []cli.Example{{Description: "Delete a policy", Line: "muster traffic delete web"}},
				New:       func() cli.Runner { return &trafficDeleteRunner{} },
			},
			{
				Name:    "list",
				Summary: "List the traffic policies",
				Details: `The table also shows which services are failing open. A service fails open when its share
of healthy instances is below the policy's -min-healthy-percent. Lookups then return
instances with failed checks too.`,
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
				Details: `Each share is the part of the traffic that an instance gets from the DNS and xDS clients
of the agent that you query. With -format=json, the command prints only the policy, in
the format that "muster traffic set" accepts.`,
				Examples: []cli.Example{{Description: "Show the weights and shares", Line: "muster traffic show web"}},
				New:      func() cli.Runner { return &trafficShowRunner{} },
			},
			trafficUnsetCommand(),
		},
	}
}

type trafficDeleteRunner struct{ trafficEditor }

func (r *trafficDeleteRunner) Run(streams cli.Streams, args []string) error {
	if err := r.connect(); err != nil {
		return err
	}
	policy, err := r.policy(args[0])
	if err != nil {
		return err
	}
	nothing := client.TrafficEdit{Policy: &client.TrafficPolicy{WeightMeta: new(""), WeightTag: new("")}}
	if err = r.recordPreview(r.agent.PreviewTraffic(context.Background(), args[0], nothing)); err == nil {
		// Send the deletion even if the read above found no policy, because that read may have been
		// stale or filtered by ACLs.
		err = r.agent.DeleteTrafficPolicy(context.Background(), args[0])
	}
	if err := changeError(args[0], err); err != nil {
		return err
	}
	if r.dryRun {
		_, err := r.report(streams, args[0])
		return err
	}
	if policy.ModifyIndex == 0 {
		fmt.Fprintf(streams.Out, "%s has no traffic policy.\n", cli.Printable(args[0]))
		return nil
	}
	fmt.Fprintf(streams.Out, "Deleted the traffic policy of %s.\n", cli.Printable(args[0]))
	r.printEffects(streams)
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
	if err := r.connect(); err != nil {
		return err
	}
	if r.format != cli.FormatJSON {
		state, err := r.read(args[0], nil)
		if err == nil {
			state.print(streams)
			r.connection.HintIfFiltered(streams.Err, instancePermissions)
		}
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
	if err := r.connect(); err != nil {
		return err
	}
	policies, err := r.agent.TrafficPolicies(context.Background())
	if err != nil {
		return fmt.Errorf("cannot list the traffic policies: %w", err)
	}
	r.connection.HintFiltered(streams.Err, len(policies), "service:read")
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, policies)
	}
	failingOpen, err := r.failingOpen()
	if err != nil {
		return err
	}
	rows := [][]string{{"Service", "Rules", "MinHealthyPercent", "FailingOpen"}}
	for _, p := range policies {
		rows = append(rows, []string{cli.Printable(p.Service), strconv.Itoa(len(p.Weights)), strconv.Itoa(p.MinHealthyPercent), strconv.FormatBool(failingOpen[strings.ToLower(p.Service)])})
	}
	cli.PrintTable(streams.Out, rows, cli.TableGap)
	return nil
}

// print prints the policy and its effect.
func (s *trafficState) print(streams cli.Streams) {
	service := cli.Printable(s.policy.Service)
	s.printRules(streams.Out)
	s.printSettings(streams.Out)
	if len(s.instances) == 0 {
		fmt.Fprintf(streams.Err, "Warning: %s has no instances, or ACLs hide them.\n", service)
		return
	}
	s.printShares(streams.Out)
	printRemarks(streams, s.shares.Notes, s.shares.Warnings)
	if len(s.shares.Instances) > 0 && !slices.ContainsFunc(s.instances, func(in instance) bool { return in.now.Share > 0 }) {
		fmt.Fprintf(streams.Err, "Warning: no instance of %s receives traffic.\n", service)
	}
	warnOfIneffectiveRules(streams, s.policy, s.instances)
}

func printRemarks(streams cli.Streams, notes, warnings []string) {
	for _, note := range notes {
		fmt.Fprintf(streams.Out, "\n%s\n", cli.Printable(note))
	}
	for _, warning := range warnings {
		fmt.Fprintf(streams.Err, "Warning: %s\n", cli.Printable(warning))
	}
}

// warnOfIneffectiveRules warns about each rule that matches no instance. It also warns about a rule
// with weight 0 that fails to exclude some of its instances, because an earlier rule matches them
// first.
func warnOfIneffectiveRules(streams cli.Streams, policy *health.TrafficPolicy, instances []instance) {
	for _, rule := range policy.Weights {
		alone := health.TrafficPolicy{Weights: []health.WeightRule{rule}}
		if !slices.ContainsFunc(instances, func(e instance) bool { return alone.Match(e.Service) == 0 }) {
			fmt.Fprintf(streams.Err, "Warning: the rule %s matches none of these instances.\n", cli.Printable(selectorText(rule)))
		}
		if rule.Drains() && rule != (health.WeightRule{}) && slices.ContainsFunc(instances, func(e instance) bool {
			return alone.Match(e.Service) == 0 && !policy.Weights[policy.Match(e.Service)].Drains()
		}) {
			fmt.Fprintf(streams.Err, "Warning: the rule %s does not exclude all its instances, because an earlier rule matches first.\n", cli.Printable(selectorText(rule)))
		}
	}
}

func (s *trafficState) printRules(out io.Writer) {
	p := s.policy
	matches := make([]int, len(p.Weights))
	for _, e := range s.instances {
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
}

func (s *trafficState) printSettings(out io.Writer) {
	p := s.policy
	switch {
	case s.shares.FailOpen:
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
	if p.WeightMeta != "" {
		fmt.Fprintf(out, "\nPublishes weights under the metadata key %q.\n", p.WeightMeta)
	}
	if p.WeightTag != "" {
		fmt.Fprintf(out, "\nPublishes weights in tags with the prefix %q.\n", p.WeightTag)
	}
}

// selectorText returns the command-line flags that identify a rule, such as "-tag=canary".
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

// printShares prints a table of the instances, with the share of traffic that the agent has
// computed for each.
func (s *trafficState) printShares(out io.Writer) {
	const weightColumn, zoneColumn = 3, 5
	rows := [][]string{{"Node", "ID", "Status", "Weight", "Share", "Zone"}}
	for _, in := range s.instances {
		weight, share := strconv.Itoa(in.now.Weight), shareText(in.now)
		if in.now.Reason == "" {
			weight = "-"
		}
		if before := shareText(in.before); before != share {
			share += " (was " + before + ")"
		}
		rows = append(rows, []string{cli.Printable(in.Service.Node), cli.Printable(in.Service.ID), shownStatus(in.Entry), weight, share, cli.Printable(cmp.Or(in.Zone(), "-"))})
	}
	zoned := slices.ContainsFunc(s.instances, func(in instance) bool { return in.Zone() != "" })
	// With percentages or zone preference, the weights are computed and differ from those that the
	// user set, so their column is omitted.
	derived := s.policy.HasPercentages() || s.policy.PreferZone
	for i := range rows {
		if !zoned {
			rows[i] = rows[i][:zoneColumn]
		}
		if derived {
			rows[i] = slices.Delete(rows[i], weightColumn, weightColumn+1)
		}
	}
	fmt.Fprintln(out)
	cli.PrintTable(out, rows, cli.TableGap)
}

func shareText(s client.InstanceShare) string {
	switch health.Reason(s.Reason) {
	case health.Drained:
		return "excluded"
	case "": // the instance is new, and has no share yet
		return "-"
	}
	return fmt.Sprintf("%.1f%%", 100*s.Share)
}

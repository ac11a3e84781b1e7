package catalogcmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/text/shell"
	"github.com/muster-sd/muster/internal/text/wording"
)

const (
	// hiddenName replaces a name that the token may not read.
	hiddenName = "(hidden)"
	// shownReasons is the maximum number of reasons that are printed, one per line, under each of
	// the headings "Unknown" and "Not waited for".
	shownReasons = 5
)

// consumerPrinter prints the consumers of a service. Unless all is set, it summarizes long lists,
// so that the output stays short however large the cluster is.
type consumerPrinter struct {
	out io.Writer
	// If current is set, the output also lists the consumers that already have the service's
	// current instances. If all is set, long lists are printed in full.
	current, all bool
	// summarized is set once a summary has omitted part of a list.
	summarized bool
}

// print prints the consumers, the agents whose consumers are unknown or not waited for, and the
// selected instances that are still available. It prints nothing if there are none of these.
func (p *consumerPrinter) print(result *client.Consumers) {
	p.table(result.Consumers)
	if result.Omitted > 0 {
		fmt.Fprintf(p.out, "Consumers that exceed the size of the list: %d.\n", result.Omitted)
	}
	p.agents("Unknown", result.Unknown, result.OmittedUnknown)
	p.agents("Not waited for", result.Absent, 0)
	for _, kind := range result.Exceptions {
		if source := bridgeSource(kind); source != "" {
			fmt.Fprintf(p.out, "Not waited for: %s clients: they find a bridged instance there, and do not follow drains. Take it out of service in %[1]s too.\n", source)
		}
	}
	if result.Redacted && (!result.Confirmed || len(result.Exceptions) > 0) {
		fmt.Fprintln(p.out, "Naming the clients that are behind or unknown requires service:write.")
	}
	if len(result.Available) > 0 {
		names := make([]string, len(result.Available))
		for i, instance := range result.Available {
			names[i] = hiddenName
			if instance.Node != "" {
				names[i] = instance.ID + " on " + instance.Node
			}
		}
		fmt.Fprintf(p.out, "Still available: %s.\n", p.names(names))
	}
	if p.summarized {
		fmt.Fprintf(p.out, "To see each, run: muster consumers -all %s\n", cli.Printable(shell.Operand(result.Service)))
	}
}

// table prints a row for each of the first consumers, which need attention most urgently. Of the
// remaining consumers, it prints only the number in each state.
func (p *consumerPrinter) table(consumers []client.Consumer) {
	consumers = slices.DeleteFunc(slices.Clone(consumers), func(c client.Consumer) bool { return !p.current && c.State == string(consumer.Current) })
	shown := limited(consumers, shownRows, p.all)
	if len(shown) == 0 {
		return
	}
	rows := [][]string{{"Agent", "Client", "Channel", "Program", "Token", "Last", "State"}}
	for _, c := range shown {
		rows = append(rows, consumerRow(c))
	}
	cli.PrintTable(p.out, rows, cli.TableGap)
	var counts []string
	for _, group := range groupBy(consumers[len(shown):], func(c client.Consumer) string { return c.State }) {
		counts = append(counts, fmt.Sprintf("%d %s", len(group), cli.Printable(group[0].State)))
	}
	if counts != nil {
		p.summarized = true
		fmt.Fprintf(p.out, "More consumers: %s.\n", strings.Join(counts, ", "))
	}
}

// agents prints the agents in list under heading, with one line for all agents that share a reason.
// omitted is the number of further agents that the response did not include.
func (p *consumerPrinter) agents(heading string, list []client.UnknownConsumers, omitted int) {
	groups := groupBy(list, func(u client.UnknownConsumers) string { return u.Reason })
	shown := limited(groups, shownReasons, p.all)
	for _, group := range shown {
		names := make([]string, len(group))
		for i, u := range group {
			names[i] = cmp.Or(u.Node, "other agents")
		}
		fmt.Fprintf(p.out, "%s: clients of %s: %s.\n", heading, p.names(names), cli.Printable(group[0].Reason))
	}
	for _, group := range groups[len(shown):] {
		omitted, p.summarized = omitted+len(group), true
	}
	if omitted > 0 {
		fmt.Fprintf(p.out, "%s: clients of %s.\n", heading, wording.Count(omitted, "more agent", "more agents"))
	}
}

func (p *consumerPrinter) names(names []string) string {
	if p.all {
		return cli.Printable(strings.Join(names, ", "))
	}
	p.summarized = p.summarized || len(names) > shownNames
	return cli.Printable(firstNames(names))
}

func consumerRow(c client.Consumer) []string {
	last := c.Age.Truncate(time.Second).String() + " ago"
	if c.Watching {
		last = "watching"
	}
	token := fmt.Sprintf("%.8s", cmp.Or(c.AccessorID, "-"))
	return []string{cmp.Or(c.Node, hiddenName), cmp.Or(c.Address, "-"), c.Channel, cmp.Or(cli.Printable(c.Program), "-"), token, last, c.State}
}

// bridgeSource returns the name of the system, such as "etcd", if kind is the [consumer.Exception]
// for clients that find a bridged instance in that system. For other kinds it returns "".
func bridgeSource(kind string) string {
	switch consumer.Exception(kind) {
	case consumer.ExceptZooKeeper:
		return "ZooKeeper"
	case consumer.ExceptEtcd:
		return "etcd"
	case consumer.ExceptKubernetes:
		return "Kubernetes"
	}
	return ""
}

// waitResult returns the line that says whether a wait for consumers was confirmed, and which kinds
// of clients it could not cover. subject is empty, or a phrase such as " for web" that is inserted
// after "Confirmed".
func waitResult(result *client.Consumers, subject string, took time.Duration) string {
	if took = took.Round(100 * time.Millisecond); !result.Confirmed {
		return fmt.Sprintf("Not confirmed%s after %v.", subject, took)
	}
	var kinds []string
	for _, kind := range result.Exceptions {
		switch consumer.Exception(kind) {
		case consumer.ExceptIgnoresHealth:
			kind = "clients that ignore health"
		case consumer.ExceptDenied:
			kind = "clients with an invalid token"
		case consumer.ExceptDisconnected:
			kind = "disconnected xDS clients"
		case consumer.ExceptAbsent:
			kind = "clients that cannot be observed"
		default:
			kind = cmp.Or(bridgeSource(kind), cli.Printable(kind)) + " clients"
		}
		kinds = append(kinds, kind)
	}
	if kinds == nil {
		return fmt.Sprintf("Confirmed%s after %v.", subject, took)
	}
	return fmt.Sprintf("Confirmed%s after %v, except for %s.", subject, took, strings.Join(kinds, ", and "))
}

// warnOfConsumers prints a warning, with the remedy, for each kind of consumer that would keep
// using drained instances.
func warnOfConsumers(stderr io.Writer, result *client.Consumers) {
	if slices.ContainsFunc(result.Consumers, func(c client.Consumer) bool { return c.State == string(consumer.IgnoresHealth) && !c.PassingFalse }) {
		fmt.Fprintf(stderr, "Warning: clients that read /v1/catalog/service/%s still get drained and failing instances. Unless they also read the checks, "+
			"they should use /v1/health/service/%[1]s?passing.\n", cli.Printable(result.Service))
	}
	if slices.ContainsFunc(result.Consumers, func(c client.Consumer) bool { return c.State == string(consumer.Denied) }) {
		fmt.Fprintln(stderr, "Warning: denied clients keep their last list, because their token was deleted or has expired. Give them a valid one.")
	}
}

// warnOfPassingFalse prints a warning that names the consumers that send passing=false, and
// therefore also get failing instances.
func warnOfPassingFalse(stderr io.Writer, result *client.Consumers) {
	var names []string
	for _, c := range result.Consumers {
		if c.PassingFalse {
			names = append(names, cmp.Or(c.Program, "a client")+" on "+cmp.Or(c.Node, hiddenName))
		}
	}
	if names != nil {
		fmt.Fprintf(stderr, "Warning: these callers of %s send passing=false, and so get instances with critical checks: %s. "+
			"In Spring Cloud, set spring.cloud.consul.discovery.query-passing=true. Other clients should send passing=true, unless they read the checks.\n",
			cli.Printable(result.Service), cli.Printable(firstNames(names)))
	}
}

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
)

// hiddenName replaces a name that the token may not read.
const hiddenName = "(hidden)"

// printConsumers prints the consumers that are not current, the unknown ones, and the instances that are still
// available. With all, it also prints the consumers that are current. It prints nothing if there are none of these.
func printConsumers(out io.Writer, result *client.Consumers, all bool) {
	rows := [][]string{{"Agent", "Client", "Channel", "Program", "Token", "Last", "State"}}
	for _, c := range result.Consumers {
		if all || c.State != "current" {
			rows = append(rows, consumerRow(c))
		}
	}
	if len(rows) > 1 {
		cli.PrintTable(out, rows, cli.TableGap)
	}
	if result.Omitted > 0 {
		fmt.Fprintf(out, "Consumers that exceed the size of the list: %d.\n", result.Omitted)
	}
	for _, u := range result.Unknown {
		fmt.Fprintf(out, "Unknown: clients of %s: %s.\n", cli.Printable(cmp.Or(u.Node, "other agents")), cli.Printable(u.Reason))
	}
	if result.OmittedUnknown > 0 {
		fmt.Fprintf(out, "Unknown: clients of %d more agents.\n", result.OmittedUnknown)
	}
	for _, u := range result.Absent {
		fmt.Fprintf(out, "Not waited for: clients of %s: %s.\n", cli.Printable(cmp.Or(u.Node, "other agents")), cli.Printable(u.Reason))
	}
	if result.Redacted && !result.Confirmed {
		fmt.Fprintln(out, "Naming the clients that are behind or unknown requires service:write.")
	}
	if len(result.Available) > 0 {
		names := make([]string, len(result.Available))
		for i, instance := range result.Available {
			if names[i] = hiddenName; instance.Node != "" {
				names[i] = instance.ID + " on " + instance.Node
			}
		}
		fmt.Fprintf(out, "Still available: %s.\n", cli.Printable(strings.Join(names, ", ")))
	}
}

// warnOfCatalogReaders explains the state of the consumers that a confirmation does not cover.
func warnOfCatalogReaders(stderr io.Writer, result *client.Consumers) {
	if slices.ContainsFunc(result.Consumers, func(c client.Consumer) bool { return c.State == string(consumer.IgnoresHealth) }) {
		fmt.Fprintf(stderr, "Warning: clients that read /v1/catalog/service/%s still get drained and failing instances. Unless they also read the checks, "+
			"they should use /v1/health/service/%[1]s?passing.\n", cli.Printable(result.Service))
	}
}

func consumerRow(c client.Consumer) []string {
	last := c.Age.Truncate(time.Second).String() + " ago"
	if c.Watching {
		last = "watching"
	}
	token := fmt.Sprintf("%.8s", cmp.Or(c.AccessorID, "-"))
	return []string{cmp.Or(c.Node, hiddenName), cmp.Or(c.Address, "-"), c.Channel, cmp.Or(cli.Printable(c.Program), "-"), token, last, c.State}
}

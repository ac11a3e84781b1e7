package catalogcmd

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// printUnconfirmed prints the warnings about an answer that no server has confirmed. stale is the
// reason why the answer may be out of date, or "". held lists the instances that the agent keeps
// serving from its cache after the servers have lost them.
func printUnconfirmed(w io.Writer, stale string, held []client.HeldInstance) {
	if stale != "" {
		fmt.Fprintf(w, "\nThe answer may be stale: %s. For the cause, run: muster doctor\n", cli.Printable(stale))
	}
	if len(held) == 0 {
		return
	}
	fmt.Fprintln(w, "\nHeld in this agent's answers, because the servers have lost data:")
	for _, i := range limited(held, shownRows, false) {
		name := fmt.Sprintf("node %s (%s)", i.Node, i.Address)
		if i.Service != "" {
			name = fmt.Sprintf("%s on %s (%s)", i.ServiceID, i.Node, hostPort(i.Address, i.Port))
		}
		fmt.Fprintf(w, "  %s, at most until %s.\n", cli.Printable(name), formatTime(i.Until))
	}
	printMoreRows(w, len(held))
	fmt.Fprintln(w, "  Restore a snapshot before then, or register them again. After a restore, replace any token that the snapshot lacks.")
}

// printCache prints what the agent still serves for a service from its discovery cache. It is
// called if the catalog cannot be read.
func printCache(w io.Writer, connection *cli.Connection, service string) {
	var cache struct {
		Held              []client.HeldInstance
		Stale, AgeSeconds int
	}
	if getJSON(connection, "/v1/agent/discovery-cache", &cache) != nil {
		return
	}
	if cache.Stale > 0 {
		fmt.Fprintf(w, "The agent serves cached answers that are up to %v old. \"muster dns NAME\" shows them.\n", time.Duration(cache.AgeSeconds)*time.Second)
	}
	printUnconfirmed(w, "", slices.DeleteFunc(cache.Held, func(i client.HeldInstance) bool { return !catalog.SameName(i.Service, service) }))
}

// printMoreRows prints how many of total entries were omitted from a list that was cut off after
// shownRows.
func printMoreRows(w io.Writer, total int) {
	if total > shownRows {
		fmt.Fprintf(w, "  ... and %d more; -format=json lists all.\n", total-shownRows)
	}
}

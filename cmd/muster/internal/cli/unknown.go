package cli

import (
	"fmt"
	"strings"
)

// meshCommands are the Consul commands for features that Muster does not support.
var meshCommands = []string{"config", "connect", "intention", "license", "namespace", "partition", "peering", "resource", "troubleshoot"}

// unknown returns the message for an unknown subcommand, with a suggestion if one is similar.
func (c *Command) unknown(name string) string {
	text := fmt.Sprintf("unknown command %q", c.Path+" "+name)
	if c.isRoot() {
		for _, never := range meshCommands {
			if name == never {
				return text + ": Muster has no service mesh, namespaces, partitions or licenses"
			}
		}
	}
	best, distance := "", len(name)/3+2
	for _, child := range c.Children {
		d := editDistance(name, child.Name)
		if len(name) > 2 && strings.HasPrefix(child.Name, name) {
			d = 1
		}
		if d < distance {
			best, distance = child.Name, d
		}
	}
	if best == "" {
		return text
	}
	return fmt.Sprintf("%s; did you mean %q?", text, c.Path+" "+best)
}

// maxCommandName limits the bytes that editDistance compares. All command names are shorter.
const maxCommandName = 32

// editDistance returns the Levenshtein distance of two names.
func editDistance(a, b string) int {
	a, b = a[:min(len(a), maxCommandName)], b[:min(len(b), maxCommandName)]
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost = 1 + min(diagonal, row[j], row[j+1])
			}
			diagonal, row[j+1] = row[j+1], cost
		}
	}
	return row[len(b)]
}

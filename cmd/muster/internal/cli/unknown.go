package cli

import (
	"fmt"
	"strings"
)

// meshCommands are those of Consul that belong to what Muster will not have.
var meshCommands = []string{"config", "connect", "intention", "license", "namespace", "partition", "peering", "resource", "troubleshoot"}

// unknown says that a group has no command of a name, and what may have been meant.
func (c *Command) unknown(name string) string {
	text := fmt.Sprintf("there is no command %q", c.Path+" "+name)
	if c.isRoot() {
		for _, never := range meshCommands {
			if name == never {
				return text + ": Muster has no service mesh, namespaces, partitions or licences"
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

// maxCommandName is how many bytes of a name are compared. No command is as long.
const maxCommandName = 32

// editDistance is how many bytes have to be put in, taken out or replaced to make
// one name the other.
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

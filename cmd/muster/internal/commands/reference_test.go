package commands

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

var update = flag.Bool("update", false, "write the list of commands into the manual")

// TestCommandList finds the commands in the manual as help has them.
func TestCommandList(t *testing.T) {
	page := filepath.Join(sourceTop, "docs", "command-line.md")
	const begin = "-update writes what follows. -->\n\n"
	before, got, ok := strings.Cut(readPage(t, page), begin)
	if !ok {
		t.Fatalf("%s has no list of commands", page)
	}
	var list strings.Builder
	list.WriteString("| command | |\n|---|---|\n")
	var walk func(c *cli.Command)
	walk = func(c *cli.Command) {
		if c.New != nil {
			usage := strings.TrimSpace(strings.TrimPrefix(c.Path, "muster ") + " " + c.Arguments)
			fmt.Fprintf(&list, "| `%s` | %s |\n", usage, c.Summary)
		}
		for _, child := range c.Children {
			walk(child)
		}
	}
	walk(Root())
	if *update {
		if err := os.WriteFile(page, []byte(before+begin+list.String()), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if got != list.String() {
		t.Errorf("%s does not list the commands as help does; go test ./cmd/muster -run CommandList -update writes them anew", page)
	}
}

package commands

import (
	"regexp"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// The migration guide lists every command, and marks the Consul commands that Muster lacks as
// absent.
func TestCommandsOfConsul(t *testing.T) {
	const page = sourceTop + "/docs/integrations/coming-from-consul.md"
	_, rest, ok := strings.Cut(readPage(t, page), "\n## Commands\n")
	if !ok {
		t.Fatalf("%s has no commands", page)
	}
	section, _, _ := strings.Cut(rest, "\n## ")
	listed := map[string]string{}
	for line := range strings.Lines(section) {
		cells := strings.Split(line, "|")
		if len(cells) != 5 {
			continue
		}
		for _, name := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cells[1], -1) {
			group, leaves, many := strings.Cut(name[1], "{")
			for leaf := range strings.SplitSeq(strings.TrimSuffix(leaves, "}"), ",") {
				listed[group+leaf] = strings.TrimSpace(cells[2])
			}
			if !many {
				listed[group] = strings.TrimSpace(cells[2])
			}
		}
	}
	var visit func(c *cli.Command)
	visit = func(c *cli.Command) {
		for _, child := range c.Children {
			visit(child)
		}
		if c.New == nil {
			return
		}
		name := strings.TrimPrefix(c.Path, "muster ")
		if kind := listed[name]; kind == "" || kind == "absent" {
			t.Errorf("%s says %q of muster %s under Commands", page, kind, name)
		}
		delete(listed, name)
	}
	visit(Root())
	for _, name := range []string{"config", "connect", "intention", "license", "namespace", "partition", "peering", "resource", "troubleshoot"} {
		runLine("", name).Check(t, clitest.Want{Err: "Muster has no service mesh", Code: 127})
		if listed[name] != "absent" {
			t.Errorf("%s says %q of muster %s under Commands, want absent", page, listed[name], name)
		}
	}
	for name, kind := range listed {
		if kind != "absent" {
			t.Errorf("%s lists muster %s as %q, and there is no such command", page, name, kind)
		}
	}
}

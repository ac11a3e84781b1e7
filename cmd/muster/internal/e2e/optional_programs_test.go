package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// optionalProgram matches the programs that the manual uses, but that the tests do not require.
var optionalProgram = regexp.MustCompile(`\b(curl|dig)\b`)

// dependsOnCurl lists, by page, the prefixes of the commands that need the effect of an earlier curl
// command, and are skipped with it. Nothing depends on dig, which only reads.
var dependsOnCurl = map[string][]string{
	"README.md":           {"dig ", "bin/muster traffic "},
	"checks.md":           {"dig @127.0.0.1 -p 8600 worker."},
	"datacenters.md":      {"dig "},
	"deployments.md":      {"bin/muster drain ", "bin/muster undrain ", "bin/muster consumers "},
	"getting-started.md":  {"dig ", "bin/muster traffic ", "bin/muster template ", "bin/muster why ", "bin/muster status"},
	"kv.md":               {"bin/muster kv get -keys ", "bin/muster kv get -recurse ", "bin/muster kv get app/db/port", "bin/muster kv get app/color"},
	"prepared-queries.md": {"dig "},
	"services.md":         {"dig @127.0.0.1 -p 8600 v2."},
	"troubleshooting.md":  {"register ", "bin/muster status", "bin/muster why web\n"},
}

// programsFor returns the optional programs that commands of a page need, directly or through earlier commands.
func programsFor(page, commands string) []string {
	programs := optionalProgram.FindAllString(commands, -1)
	for _, prefix := range dependsOnCurl[page] {
		if strings.Contains("\n"+commands, "\n"+prefix) {
			programs = append(programs, "curl")
		}
	}
	slices.Sort(programs)
	return slices.Compact(programs)
}

// notOnPath returns the programs that a shell would not find.
func notOnPath(programs ...string) (missing []string) {
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			missing = append(missing, program)
		}
	}
	return missing
}

// requireOnPath skips a test unless a shell would find all the programs.
func requireOnPath(t *testing.T, programs ...string) {
	t.Helper()
	if missing := notOnPath(programs...); len(missing) > 0 {
		t.Skipf("requires %s on PATH", strings.Join(missing, " and "))
	}
}

// runAvailable runs a block, in a subtest if it needs optional programs. If one is missing, that
// subtest is skipped and lists the affected commands, and the block's other commands still run.
func (o *tour) runAvailable(t *testing.T, page string, b block) {
	t.Helper()
	programs := programsFor(page, b.commands)
	if len(programs) == 0 {
		o.run(t, b)
		return
	}
	var available, skipped string
	missing := notOnPath(programs...)
	if len(missing) > 0 {
		for _, command := range splitCommands(t, b.commands) {
			if len(notOnPath(programsFor(page, command)...)) > 0 {
				skipped += command
			} else {
				available += command
			}
		}
	}
	if !t.Run(fmt.Sprintf("line %d with %s", b.line, strings.Join(programs, " and ")), func(t *testing.T) {
		if skipped != "" {
			t.Skipf("these commands depend on %s, which PATH lacks:\n%s", strings.Join(missing, " and "), skipped)
		}
		o.run(t, b)
	}) {
		t.FailNow()
	}
	if available != "" {
		b.commands = available
		o.runPart(t, b)
	}
}

// runPart runs a block from which some commands were removed. The remaining commands must succeed,
// and may print only lines of the block's expected output, in order.
func (o *tour) runPart(t *testing.T, b block) {
	t.Helper()
	if !b.shown {
		o.run(t, b)
		return
	}
	commands, output := b.comparison(t)
	want := o.translate(output)
	eventually(t, tourLimit, fmt.Sprintf("the remaining commands of line %d print their part of the output", b.line), func(context.Context) error {
		logged := len(o.err.String())
		// A subshell on the left of || would ignore "set -e".
		got := o.give(t, b.line, "set +e\n(\nset -e\n"+commands+")\n[ $? = 0 ] || echo a command failed\nset -e\n")
		rest := slices.Collect(strings.Lines(want))
		for line := range strings.Lines(got) {
			i := slices.Index(rest, line)
			if i < 0 {
				return fmt.Errorf("%s\nprints\n%s\nwhich is not part of\n%s\nwith the errors\n%s", o.translate(commands), got, want, o.err.String()[logged:])
			}
			rest = rest[i+1:]
		}
		return nil
	})
}

// splitCommands splits a script after each line that completes a command, according to the shell's parser.
func splitCommands(t *testing.T, script string) (commands []string) {
	t.Helper()
	command := ""
	for line := range strings.Lines(script) {
		command += line
		// An open quotation, here-document or continuation line consumes the closing brace.
		if exec.Command("sh", "-nc", "{ :\n"+command+"}").Run() == nil {
			commands, command = append(commands, command), ""
		}
	}
	if command != "" {
		t.Fatalf("the shell cannot parse this command:\n%s", command)
	}
	return commands
}

func TestSplitCommands(t *testing.T) {
	t.Parallel()
	requireOnPath(t, "sh")
	want := []string{"# comment\n", "a &\n", "a '{\n}'\n", "a \\\n b\n", "a |\n b\n", "a <<END\nb\nEND\n", "for i in 1; do\n a\ndone\n"}
	if got := splitCommands(t, strings.Join(want, "")); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

package commands

import (
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func TestCommandLine(t *testing.T) {
	for _, test := range []struct {
		name string
		line string
		code int
		out  string // a substring of standard output; "" requires it to be empty
		err  string // likewise in standard error
	}{
		{"no command", "", 127, "", "Get started:"},
		{"unknown command", "frobnicate", 127, "", `unknown command "muster frobnicate"`},
		{"slip in a command", "member", 127, "", `unknown command "muster member"; did you mean "muster members"?`},
		{"beginning of a command", "snap", 127, "", `did you mean "muster snapshot"?`},
		{"slip in a command of a group", "kv gte a", 1, "", `unknown command "muster kv gte"; did you mean "muster kv get"?`},
		{"nothing like any command", "xyzzyx", 127, "", "unknown command \"muster xyzzyx\"\n"},
		{"command of the mesh", "connect ca", 127, "", `unknown command "muster connect": Muster has no service mesh`},
		{"synonym of a write", "kv set a 1", 1, "", `"muster kv set"; to write a key, run "muster kv put"`},
		{"synonym of a list", "kv ls", 1, "", `run "muster kv get -keys"`},
		{"command of another group", "services list", 1, "", `run "muster catalog services"`},
		{"register without its group", "register web.hcl", 127, "", `run "muster services register"`},
		{"deregister without its group", "deregister web.hcl", 127, "", `run "muster services deregister"`},
		{"command of etcdctl", "etcd put a 1", 1, "", "etcdctl"},
		{"command of zkCli", "zookeeper set /a 1", 1, "", "zkCli.sh"},
		{"help as a command", "help", 0, "Usage: muster <command>", ""},
		{"help for a group", "help kv", 0, "Usage: muster kv <command>", ""},
		{"help for a command", "help kv put", 0, "Usage: muster kv put", ""},
		{"help never runs the command", "help kv put -http-addr=unix:///nowhere a", 0, "Usage: muster kv put", ""},
		{"help for an unknown command", "help kv gte", 1, "", `did you mean "muster kv get"?`},
		{"default port", "agent -h", 0, "HTTP API port; -1 disables it. Default: 8500.", ""},
		{"default address", "agent -h", 0, "Default: 0.0.0.0.", ""},
		{"derived default", "agent -h", 0, "LAN gossip. Default: the -bind address.", ""},
		{"help", "--help", 0, "Get started:", ""},
		{"help with one dash", "-h", 0, "Get started:", ""},
		{"group without a command", "kv", 1, "", "Commands:"},
		{"group with an unknown command", "kv frobnicate", 1, "", `unknown command "muster kv frobnicate"`},
		{"help of a group", "kv -h", 0, "Commands:", ""},
		{"help of a command", "kv get --help", 0, "Examples:", ""},
		{"unknown flag", "kv get -nope a", 1, "", "-nope"},
		{"unknown flag tells where help is", "kv get -nope a", 1, "", "Error: flag provided but not defined: -nope\n\nmuster kv get -h lists all flags.\n"},
		{"slip in a flag", "agent -retry-jion=10.0.0.1", 1, "", "not defined: -retry-jion\n\nDid you mean -retry-join?\n\n    -retry-join="},
		{"beginning of a flag", "kv get --sep=/ a", 1, "", "Did you mean -separator?"},
		{"flag without its value", "kv get -separator", 1, "", "flag needs an argument: -separator\n\n    -separator="},
		{"no flag", "kv get ---a", 1, "", "bad flag syntax: ---a\n\nmuster kv get -h lists all flags.\n"},
		{"wrong value of a flag", "kv put -flags=many a", 1, "", `"many"`},
		{"wrong number", "kv put -flags=many a", 1, "", "must be a non-negative integer\n\n    -flags"},
		{"wrong duration", "snapshot agent -interval=10", 1, "", `"10" for flag -interval: parse error: must be a duration such as "90s" or "1h30m"`},
		{"wrong switch", "operator autopilot set-config -cleanup-dead-servers=maybe", 1, "", "-cleanup-dead-servers: parse error: must be true or false"},
		{"wrong flag after an argument", "kv put a -flags=many v", 1, "", "must be a non-negative integer"},
		{"slip in a flag after an argument", "why web -fromat=json", 1, "", "Did you mean -format?"},
		{"last flag without its value", "why web -format", 1, "", "flag needs an argument: -format"},
		{"help after an argument", "why web -h", 0, "Usage: muster why", ""},
		{"arguments where none belong", "members one", 1, "", `too many arguments (expected none, got 1): "one"; usage`},
		{"status of a service", "status web", 1, "", `"web"; to see the health of a service, run "muster why web"`},
		{"health of a service", "health web", 1, "", `run "muster why web"`},
		{"a pasted flag is no service", "status \u2013token=secret", 1, "", `a flag needs "-"; usage`},
		{"aliases by name", "agent -h", 0, "Aliases:\n    -check_output_max_size, -join, -join-wan\n", ""},
		{"ignored flags by name", "agent -h", 0, "flags of Consul:\n    -grpc-port, -grpc-tls-port, ", ""},
		{"connection flags by name", "status -h", 0, "Connection flags:\n    -ca-file, -ca-path, ", ""},
		{"where connection flags are described", "status -h", 0, "docs/reference/cli-reference.md#connection-flags.\n", ""},
		{"a pasted flag", "members \u2013token=secret", 1, "", ": \"\u2013token\"; \"\u2013token\" begins with a typographic dash (U+2013)"},
		{"argument is missing", "kv put", 1, "", "too few arguments (expected 1 to 2, got 0)"},
		{"version", "version", 0, "Muster v", ""},
		{"version as a flag", "-version", 0, "Muster v", ""},
		{"version as a flag with two dashes", "--version", 0, "Muster v", ""},
		{"version as a short flag", "-v", 0, "Muster v", ""},
		{"flags with two dashes", "version --format=json", 0, `"Version": "1.21.4"`, ""},
		{"version in an unknown form", "version -format=xml", 1, "", `not "xml"`},
	} {
		t.Run(test.name, func(t *testing.T) {
			got := runLine("", strings.Fields(test.line)...)
			if got.Code != test.code {
				t.Errorf("exit code = %d, want %d", got.Code, test.code)
			}
			for _, stream := range []struct{ name, got, want string }{
				{"output", got.Out, test.out}, {"error", got.Err, test.err},
			} {
				if stream.want == "" && stream.got != "" {
					t.Errorf("standard %s = %q, want nothing", stream.name, stream.got)
				}
				if !strings.Contains(stream.got, stream.want) {
					t.Errorf("standard %s = %q, want %q in it", stream.name, stream.got, stream.want)
				}
			}
		})
	}
}

func TestMistypedCommandIsBrief(t *testing.T) {
	for line, want := range map[string]string{
		"member": "Error: unknown command \"muster member\"; did you mean \"muster members\"?\n\nmuster -h lists all commands.\n",
		"kv xyz": "Error: unknown command \"muster kv xyz\"\n\nmuster kv -h lists all commands.\n",
	} {
		if got := runLine("", strings.Fields(line)...); got.Err != want {
			t.Errorf("%s prints %q, want %q", line, got.Err, want)
		}
	}
}

func TestEveryCommandIsInOneSection(t *testing.T) {
	var listed []string
	counts := map[string]int{}
	for line := range strings.Lines(runLine("", "--help").Out) {
		if strings.HasPrefix(line, " ") {
			name := strings.Fields(line)[0]
			listed = append(listed, name)
			counts[name]++
		}
	}
	for _, c := range Root().Children {
		if counts[c.Name] != 1 {
			t.Errorf("the help lists %s %d times; name it in one section in commands.go", c.Name, counts[c.Name])
		}
	}
	if want := []string{"demo", "agent", "status"}; len(listed) < len(want) || !slices.Equal(listed[:len(want)], want) {
		t.Errorf("the help lists %v, want %v first", listed, want)
	}
}

// Every command has a summary and an example.
func TestEveryCommandHasHelp(t *testing.T) {
	var walk func(t *testing.T, c *cli.Command)
	walk = func(t *testing.T, c *cli.Command) {
		if c.Summary == "" && c.Path != "muster" {
			t.Errorf("%s has no summary", c.Path)
		}
		if strings.HasSuffix(c.Summary, ".") {
			t.Errorf("the summary of %s ends in a full stop, which help adds", c.Path)
		}
		if len(c.Examples) == 0 && c.Path != "muster" {
			t.Errorf("%s has no example", c.Path)
		}
		for _, example := range c.Examples {
			if !strings.Contains(example.Line, "muster") {
				t.Errorf("the example %q of %s does not run muster", example.Line, c.Path)
			}
		}
		for _, child := range c.Children {
			walk(t, child)
		}
		if c.New == nil {
			return
		}
		line := append(strings.Fields(c.Path)[1:], "-h")
		got := runLine("", line...)
		if got.Code != 0 || got.Err != "" || !strings.Contains(got.Out, c.Summary) {
			t.Errorf("%s -h: exit code %d, error %q, output %q", c.Path, got.Code, got.Err, got.Out)
		}
	}
	walk(t, Root())
}

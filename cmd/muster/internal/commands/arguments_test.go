package commands

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// echo is a runner that declares the flags of a real command. Instead of running that command, it
// prints the flags and arguments that it was given.
type echo struct {
	real  cli.Runner
	given []string
}

// recorded is a flag that accepts any value, and records it in an [echo].
type recorded struct {
	echo   *echo
	name   string
	isBool bool
}

func (r recorded) String() string   { return "" }
func (r recorded) IsBoolFlag() bool { return r.isBool }
func (r recorded) Set(value string) error {
	r.echo.given = append(r.echo.given, r.name+"="+value)
	return nil
}

func (e *echo) Define(flags *flag.FlagSet) {
	e.real.Define(flags)
	flags.VisitAll(func(f *flag.Flag) {
		b, ok := f.Value.(interface{ IsBoolFlag() bool })
		f.Value = recorded{e, f.Name, ok && b.IsBoolFlag()}
	})
}

func (e *echo) Run(streams cli.Streams, args []string) error {
	fmt.Fprint(streams.Out, e.given, args)
	return nil
}

// echoing returns the command tree with every runner replaced by an [echo], and a list of all
// runnable commands.
func echoing() (root *cli.Command, all []*cli.Command) {
	var walk func(c *cli.Command)
	walk = func(c *cli.Command) {
		if real := c.New; real != nil {
			c.New, all = func() cli.Runner { return &echo{real: real()} }, append(all, c)
		}
		for _, child := range c.Children {
			walk(child)
		}
	}
	root = Root()
	walk(root)
	return root, all
}

func TestFlagsAndArguments(t *testing.T) {
	root, _ := echoing()
	for line, want := range map[string]string{ // flags and arguments, or an error
		"why web -format=json":                    "[format=json] [web]",
		"why -stale web --format json":            "[stale=true format=json] [web]",
		"why -token -- web -stale":                "[token=-- stale=true] [web]",
		"why -- web -stale":                       "too many arguments",
		"why web -- -stale":                       "too many arguments",
		"why -- -stale":                           "[] [-stale]",
		"kv put key -flags=3":                     "[] [key -flags=3]",
		"kv put -cas key -h":                      "[cas=true] [key -h]",
		"kv put key --":                           "[] [key --]",
		"kv put key - -cas":                       "[cas=true] [key -]",
		"kv put key -5 -cas":                      "[cas=true] [key -5]",
		"kv put key -----BEGIN -cas":              "[cas=true] [key -----BEGIN]",
		"kv put key -flags=3 value":               "[flags=3] [key value]",
		"kv put key -acquire -session=s":          "[acquire=true session=s] [key]",
		"kv put key -cas -- -flags=3":             "[cas=true] [key -flags=3]",
		"kv put key -Cas value":                   "not defined: -Cas",
		"acl set-agent-token dns -token=x":        "[] [dns -token=x]",
		"acl explain key -stale read":             "[] [key -stale read]",
		"acl explain operator read -stale":        "[stale=true] [operator read]",
		"dns web.service.consul -format=json":     "[format=json] [web.service.consul]",
		"traffic set web -weight=1":               "[weight=1] [web]",
		"validate a.hcl -quiet b.hcl":             "[quiet=true] [a.hcl b.hcl]",
		"validate a.hcl -b.hcl":                   "[] [a.hcl -b.hcl]",
		"validate a.hcl quiet":                    "[] [a.hcl quiet]",
		"validate a.hcl -- -quiet":                "[] [a.hcl -quiet]",
		"validate a.hcl --help":                   "Usage: muster validate",
		"lock jobs ls -n -verbose -h":             "[] [jobs ls -n -verbose -h]",
		"lock jobs -n 2 ls -n -- x":               "[n=2] [jobs ls -n -- x]",
		"lock jobs -- ls -n":                      "[] [jobs ls -n]",
		"watch -type=nodes cat -type=x -- -stale": "[type=nodes] [cat -type=x -- -stale]",
		"exec -node=a grep -node x":               "[node=a] [grep -node x]",
		"exec - -node=a":                          "[] [- -node=a]",
	} {
		got := clitest.Run(root, "", strings.Fields(line)...)
		if got.Out != want && (want[0] == '[' || !strings.Contains(got.Out+got.Err, want)) {
			t.Errorf("%s: got %+v, want %s", line, got, want)
		}
	}
}

// Each flag of each command has the same meaning before and after the positional arguments. The
// exceptions are a flag at the position of free text, such as a value to store, and a flag within
// the command line of a program to run.
func TestEveryFlagMayFollowArguments(t *testing.T) {
	root, all := echoing()
	for _, c := range all {
		most := c.MaxArgs
		if most < 0 {
			most = c.MinArgs + 1
		}
		name, flags := strings.Fields(c.Path)[1:], flag.NewFlagSet(c.Path, flag.ContinueOnError)
		c.New().Define(flags)
		for n := max(c.MinArgs, 1); n <= most; n++ {
			args := slices.Repeat([]string{"a"}, n)
			flags.VisitAll(func(f *flag.Flag) {
				word := []string{"-" + f.Name + "=x"}
				want := fmt.Sprint([]string{f.Name + "=x"}, args)
				if got := clitest.Run(root, "", slices.Concat(name, word, args)...); got.Out != want {
					t.Errorf("%s %s %s: got %+v, want %s", c.Path, word, args, got, want)
				}
				if slices.Contains([]string{"exec", "lock", "watch"}, c.Name) || c.Path == "muster kv put" && n == 1 {
					want = fmt.Sprint([]string{}, slices.Concat(args, word))
				}
				if got := clitest.Run(root, "", slices.Concat(name, args, word)...); got.Out != want {
					t.Errorf("%s %s %s: got %+v, want %s", c.Path, args, word, got, want)
				}
			})
		}
	}
}

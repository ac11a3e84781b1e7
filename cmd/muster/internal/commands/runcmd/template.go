package runcmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/render"
	"github.com/muster-sd/muster/internal/sys/subprocess"
)

func templateCommand() *cli.Command {
	return &cli.Command{
		Name:      "template",
		Summary:   "Keep a file up to date with keys and healthy instances",
		Arguments: "SOURCE [DESTINATION [COMMAND...]]",
		MinArgs:   1, MaxArgs: -1,
		Details: `Renders the Go template in the file SOURCE to DESTINATION, and again whenever its data
changes. COMMAND runs in the shell at the start, and after each change of the file.
Without DESTINATION, prints the result and exits.

The file stays as it is if a key is missing, if ACLs hide all results of a query, or if
the agent is unreachable. If any step fails, the command logs the cause and retries. A
drain is confirmed only after COMMAND has succeeded.

Templates have these functions besides Go's own; see docs/guides/templates.md:

    Services  service, services, resolved, byTag
    Keys      key, keyOrDefault, keyExists, ls, tree
    Text      trimSpace, trimPrefix, replaceAll, regexMatch, regexReplaceAll, indent
    Lists     contains, in, join, split
    Other     env, timestamp, parseBool, parseJSON, toJSON

Exits with 1 if SOURCE is invalid. With -once, exits with 1 if any step fails.`,
		Examples: []cli.Example{
			{Description: "Keep an nginx upstream block up to date", Line: "muster template -check='nginx -t' web.tmpl /etc/nginx/conf.d/web.conf nginx -s reload"},
			{Description: "Print the result", Line: "muster template web.tmpl"},
			{Description: "Write a file before an application starts", Line: "muster template -once app.tmpl app.env"},
		},
		New: func() cli.Runner { return &templateRunner{} },
	}
}

type templateRunner struct {
	connection cli.Connection
	once       bool
	check      string
	wait       time.Duration
}

func (r *templateRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	flags.BoolVar(&r.once, "once", false, "Update the file once, without retries, and exit.")
	flags.StringVar(&r.check, "check", "", "A shell `command` that validates the new file in its place. If it fails, the previous file is put back, and COMMAND does not run.")
	flags.DurationVar(&r.wait, "wait", templateWait, "The `duration` for which further changes are gathered after the first one.")
}

func (r *templateRunner) Run(streams cli.Streams, args []string) error {
	switch {
	case r.wait < 0:
		return fmt.Errorf("-wait must not be negative, got %v", r.wait)
	case len(args) == 1 && r.check != "":
		return errors.New("-check requires DESTINATION")
	case len(args) > 1 && isSameFile(args[0], args[1]):
		return fmt.Errorf("%s is both SOURCE and DESTINATION, so the result would replace the template", args[1])
	}
	text, err := cli.ReadText("@"+args[0], streams.In)
	if err != nil {
		return err
	}
	agent, err := r.agent(args[1:])
	if err != nil {
		return err
	}
	template, err := render.Parse(args[0], string(text), agent, func(message string) { fmt.Fprintln(streams.Err, cli.Printable(message)) })
	if err != nil {
		return err
	}
	ctx, stop := streams.UntilInterrupted(fatalSignals()...)
	defer stop()
	if len(args) == 1 {
		content, err := template.Render(ctx)
		if err == nil {
			_, err = streams.Out.Write(content)
		}
		return err
	}
	destination := &render.Destination{Path: args[1], Check: inShell(streams, "the check", r.check), Reload: inShell(streams, "the command", strings.Join(args[2:], " "))}
	if !r.once {
		template.Keep(ctx, destination, r.wait)
		return nil
	}
	content, err := template.Render(ctx)
	if err != nil {
		return err
	}
	return destination.Apply(ctx, content)
}

func isSameFile(a, b string) bool {
	first, err := os.Stat(a)
	second, _ := os.Stat(b)
	return err == nil && os.SameFile(first, second)
}

// agent returns the source of the data. rest are the arguments after SOURCE.
func (r *templateRunner) agent(rest []string) (render.Agent, error) {
	agent := render.Agent{Datacenter: string(r.connection.Datacenter), StaleKeys: bool(r.connection.Stale), Credentials: &r.connection}
	r.connection.Datacenter = "" // it would override the datacenter that a query names
	program := func(url.Values) string { return "muster-cli" }
	if len(rest) > 0 && !r.once {
		path, err := filepath.Abs(rest[0])
		if err != nil {
			return agent, err
		}
		// The agent tracks what each User-Agent has applied of a service. A template can list a service
		// both with and without the filter "passing", and one list can be applied before the other.
		program = func(parameters url.Values) string {
			if parameters.Has("passing") {
				return "muster-template " + cli.Printable(path)
			}
			return "muster-template " + cli.Printable(path) + " (any)"
		}
	}
	var err error
	if agent.Timeout, err = r.connection.Timeout(); err == nil {
		agent.ErrTimeout = cli.IdleError(agent.Timeout)
		agent.Get, err = watchGetter(&r.connection, program)
	}
	return agent, err
}

// inShell returns a function that runs a shell command, or does nothing if the command is empty.
// what names the command in errors.
func inShell(streams cli.Streams, what, command string) func(context.Context) error {
	return func(ctx context.Context) error {
		if command == "" {
			return nil
		}
		code, err := newChild(streams, subprocess.Shell(command)).run(ctx)
		switch {
		case err != nil:
			return fmt.Errorf("cannot run %s: %w", what, err)
		case ctx.Err() != nil:
			return fmt.Errorf("%s was interrupted", what)
		case code != 0:
			return fmt.Errorf("%s failed with exit code %d", what, code)
		}
		return nil
	}
}

package runcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/agent/watch"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health/check"
)

func watchCommand() *cli.Command {
	return &cli.Command{
		Name:      "watch",
		Summary:   "Run a command whenever something in the cluster changes",
		Arguments: "[COMMAND...]",
		MaxArgs:   -1,
		Details: `Types are key, keyprefix, services, nodes, service, checks and event. COMMAND gets the
data as JSON on standard input, and its index in CONSUL_INDEX: first for what there is,
then for each change, one run at a time. For events it gets those that are new.

Without COMMAND, what there is is printed once. The exit code is 1 if COMMAND fails,
or if the agent does not answer at the beginning; later it is asked again.`,
		Examples: []cli.Example{
			{Description: "Render a file when instances come and go", Line: "muster watch -type=service -service=web -passingonly=true ./render.sh"},
			{Description: "What a key has now", Line: "muster watch -type=key -key=app/limit"},
			{Description: "Act on events", Line: "muster watch -type=event -name=deploy 'jq -r .[].Payload | base64 -d'"},
		},
		New: func() cli.Runner { return &watchRunner{} },
	}
}

type watchRunner struct {
	connection  cli.Connection
	query       watch.Query
	tags        cli.ListFlag
	passingOnly textBool
	shell       bool
}

// textBool is a flag that needs a value, as in -passingonly true.
type textBool bool

// String shows the value, for help.
func (b *textBool) String() string { return strconv.FormatBool(bool(*b)) }

// Set reads the value.
func (b *textBool) Set(text string) error {
	value, err := strconv.ParseBool(text)
	if err != nil {
		return errors.New("parse error") // as those of the flag package; misread says more
	}
	*b = textBool(value)
	return nil
}

// Get returns the value, which tells misread what the flag takes.
func (b *textBool) Get() any { return bool(*b) }

func (r *watchRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	flags.StringVar(&r.query.Type, "type", "", "The `type` of what is watched. It is needed.")
	flags.StringVar(&r.query.Key, "key", "", "The `key`, for the type key.")
	flags.StringVar(&r.query.Prefix, "prefix", "", "The `beginning` of the keys, for keyprefix.")
	flags.StringVar(&r.query.Service, "service", "", "The `name` of the service, for service and checks.")
	flags.Var(&r.tags, "tag", "A `tag` that instances must have, for service; may be repeated.")
	flags.Var(&r.passingOnly, "passingonly", "Whether only instances whose checks pass count, for service: `true` or false.")
	flags.StringVar(&r.query.State, "state", "", "The `status`, for checks.")
	flags.StringVar(&r.query.Name, "name", "", "The `name` of the event, for event.")
	flags.StringVar(&r.query.Filter, "filter", "", "Only what fits this `expression`, for services, nodes, service and checks.")
	flags.BoolVar(&r.shell, "shell", true, "Have a shell run COMMAND, as one line. With -shell=false it is run as it stands.")
}

// given are the names of the parameters that were set.
func (r *watchRunner) given() []string {
	var names []string
	for name, set := range map[string]bool{
		"key": r.query.Key != "", "prefix": r.query.Prefix != "", "service": r.query.Service != "", "tag": len(r.tags) > 0,
		"passingonly": bool(r.passingOnly), "state": r.query.State != "", "name": r.query.Name != "", "filter": r.query.Filter != "",
	} {
		if set {
			names = append(names, name)
		}
	}
	return names
}

func (r *watchRunner) Run(streams cli.Streams, args []string) error {
	if r.query.Type == "" {
		return fmt.Errorf("the type of the watch is missing: add -type with one of %s", strings.Join(watch.Types(), ", "))
	}
	r.query.Stale, r.query.Tags, r.query.PassingOnly = bool(r.connection.Stale), r.tags, bool(r.passingOnly)
	if err := r.query.Check(r.given()); err != nil {
		return err
	}
	r.query.Prefix = cli.ReadPrefix(r.query.Prefix)
	get, err := watchGetter(&r.connection)
	if err != nil {
		return err
	}
	ctx, stop := streams.UntilInterrupted(fatalSignals()...)
	defer stop()
	follower := &watch.Follower{Query: r.query, Get: get}
	limit, err := r.connection.Timeout()
	if err != nil {
		return err
	}
	atFirst, cancel := context.WithTimeoutCause(ctx, limit, cli.IdleError(limit))
	defer cancel()
	first, err := follower.Next(atFirst)
	switch {
	case ctx.Err() != nil:
		return nil
	case err != nil:
		return fmt.Errorf("cannot watch: %w", err)
	case len(args) == 0:
		var text bytes.Buffer
		if err := json.Indent(&text, first.Data, "", "    "); err != nil {
			return err
		}
		fmt.Fprintln(streams.Out, text.String())
		return nil
	}
	return r.follow(ctx, streams, follower, first, args)
}

// follow runs the command for the first data, and for each change.
func (r *watchRunner) follow(ctx context.Context, streams cli.Streams, follower *watch.Follower, first watch.Change, args []string) error {
	if r.shell {
		args = check.Shell(strings.Join(args, " "))
	}
	tell := func(c watch.Change) error {
		if follower.Silent(c) {
			return nil
		}
		handler := newChild(streams, args, "CONSUL_INDEX="+strconv.FormatUint(c.Index, 10))
		handler.in = io.MultiReader(bytes.NewReader(c.Data), strings.NewReader("\n"))
		code, err := handler.run(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return fmt.Errorf("cannot run the command: %w", err)
		case code != 0:
			return fmt.Errorf("the command ended with exit code %d", code)
		}
		return nil
	}
	if err := tell(first); err != nil {
		return err
	}
	return follower.Follow(ctx, tell, func(err error) {
		if err != nil {
			fmt.Fprintf(streams.Err, "Cannot watch, and trying again: %s\n", cli.Printable(err.Error()))
		} else {
			fmt.Fprintln(streams.Err, "Watching again.")
		}
	})
}

// getter asks the agent that flags and environment name, for as long as an answer may take.
func watchGetter(c *cli.Connection) (watch.Get, error) {
	config, err := c.Config()
	if err != nil {
		return nil, err
	}
	config.HttpClient.Timeout = 0 // the context has one
	return func(ctx context.Context, path string, parameters url.Values, _ string) (*http.Response, error) {
		request, err := c.NewRequest(ctx, config, http.MethodGet, path, parameters, nil)
		if err != nil {
			return nil, err
		}
		response, err := config.HttpClient.Do(request)
		if fault, ok := errors.AsType[*url.Error](err); ok {
			return nil, fault.Err // the rest is the question, which is another one each time
		}
		return response, err
	}, nil
}

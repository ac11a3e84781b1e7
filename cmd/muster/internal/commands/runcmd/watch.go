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
	"sync/atomic"

	"github.com/muster-sd/muster/agent/watch"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/sys/subprocess"
)

func watchCommand() *cli.Command {
	return &cli.Command{
		Name:      "watch",
		Summary:   "Watch for changes and run a handler",
		Arguments: "[COMMAND...]",
		MaxArgs:   -1,
		Details: `The types are key, keyprefix, services, nodes, service, checks and event. COMMAND runs
for the current data and then after each change, one run at a time. It receives one line
of JSON on standard input and the index in CONSUL_INDEX. Event watches receive only new
events. Without COMMAND, prints the current data and exits.

Exits with 1 if COMMAND or the first request fails. Later requests are retried.`,
		Examples: []cli.Example{
			{Description: "Render a file when the healthy instances change", Line: "muster watch -type=service -service=web -passingonly=true ./render.sh"},
			{Description: "Print the current state of a key", Line: "muster watch -type=key -key=app/limit"},
			{Description: "Handle user events", Line: "muster watch -type=event -name=deploy 'jq -r .[].Payload | base64 -d'"},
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
	// warned is set once the command has reported that ACLs hide results.
	warned bool
}

// textBool is a Boolean flag that requires a value, as in -passingonly true.
type textBool bool

// String implements [flag.Value].
func (b *textBool) String() string { return strconv.FormatBool(bool(*b)) }

// Set implements [flag.Value].
func (b *textBool) Set(text string) error {
	value, err := strconv.ParseBool(text)
	if err != nil {
		// The message matches that of package flag. Package cli appends the expected type.
		return errors.New("parse error")
	}
	*b = textBool(value)
	return nil
}

// Get implements [flag.Getter], from which package cli learns the expected type.
func (b *textBool) Get() any { return bool(*b) }

func (r *watchRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	flags.StringVar(&r.query.Type, "type", "", "The `type` of watch. Required.")
	flags.StringVar(&r.query.Key, "key", "", "The `key` to watch. For type key.")
	flags.StringVar(&r.query.Prefix, "prefix", "", "The key `prefix` to watch; / means all keys. For type keyprefix.")
	flags.StringVar(&r.query.Service, "service", "", "The service `name`. For types service and checks.")
	flags.Var(&r.tags, "tag", "A `tag` that instances must have. For type service. May be repeated.")
	flags.Var(&r.passingOnly, "passingonly", "Include only instances with passing checks (a `boolean`). For type service.")
	flags.StringVar(&r.query.State, "state", "", "The check `status` to watch. For type checks.")
	flags.StringVar(&r.query.Name, "name", "", "The event `name`. For type event.")
	flags.StringVar(&r.query.Filter, "filter", "", "A filter `expression`. For types services, nodes, service and checks.")
	flags.BoolVar(&r.shell, "shell", true, "Run COMMAND with $SHELL, or /bin/sh if that is unset. With -shell=false, execute it directly.")
}

// setParameters returns the names of the watch parameters that the user has set with flags.
func (r *watchRunner) setParameters() []string {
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
		return fmt.Errorf("-type is required and must be one of %s", strings.Join(watch.Types(), ", "))
	}
	r.query.Stale, r.query.Tags, r.query.PassingOnly = bool(r.connection.Stale), r.tags, bool(r.passingOnly)
	if err := r.query.Check(r.setParameters()); err != nil {
		return err
	}
	r.query.Prefix = cli.ReadPrefix(r.query.Prefix)
	// With this User-Agent, agents count the watch as a consumer of the service. They do not count
	// the other commands, which send "muster-cli".
	get, err := watchGetter(&r.connection, func(url.Values) string { return "muster-watch" })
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
		r.warnIfHidden(streams.Err, first)
		return nil
	}
	return r.follow(ctx, streams, follower, first, args)
}

// follow runs the handler for the initial data and for each change.
func (r *watchRunner) follow(ctx context.Context, streams cli.Streams, follower *watch.Follower, first watch.Change, args []string) error {
	if r.shell {
		args = subprocess.Shell(strings.Join(args, " "))
	}
	notify := func(c watch.Change) error {
		if follower.Silent(c) {
			return nil
		}
		r.warnIfHidden(streams.Err, c)
		handler := newChild(streams, args, "CONSUL_INDEX="+strconv.FormatUint(c.Index, 10))
		handler.in = io.MultiReader(bytes.NewReader(c.Data), strings.NewReader("\n"))
		code, err := handler.run(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return fmt.Errorf("cannot run the command: %w", err)
		case code != 0:
			return fmt.Errorf("the command failed with exit code %d", code)
		}
		return nil
	}
	if err := notify(first); err != nil {
		return err
	}
	return follower.Watch(ctx, notify, func(err error) {
		if err != nil {
			fmt.Fprintf(streams.Err, "Watch failed, retrying: %s\n", cli.Printable(err.Error()))
		} else {
			fmt.Fprintln(streams.Err, "Watch resumed.")
		}
	})
}

// warnIfHidden prints a warning if the result is empty and ACLs may be the reason. The handler
// still receives the empty result, because it can be correct: even without a token in the request,
// the agent's default token or the anonymous token may grant access.
//
// For a result that is only incomplete, it warns once instead of at each change.
func (r *watchRunner) warnIfHidden(stderr io.Writer, c watch.Change) {
	needs := "service:read and node:read"
	switch r.query.Type {
	case watch.Key: // the read of one key fails if it is denied
		return
	case watch.Nodes:
		needs = "node:read"
	case watch.KeyPrefix:
		needs = "key:read"
	case watch.Event:
		needs = "event:read"
	}
	if data := string(c.Data); data == "[]" || data == "{}" || data == "null" {
		r.connection.HintFiltered(stderr, 0, needs)
	} else if !r.warned {
		r.connection.HintIfFiltered(stderr, needs)
	}
	r.warned = r.connection.Filtered()
}

// watchGetter returns a function that sends blocking queries to the agent, and is safe for concurrent
// use. After a denied request, that function reads the token file again, because the token may have
// been replaced. program returns the User-Agent for a request's parameters.
func watchGetter(c *cli.Connection, program func(url.Values) string) (watch.Get, error) {
	config, err := c.Config()
	if err != nil {
		return nil, err
	}
	config.HttpClient.Timeout = 0 // each request's context has its own deadline
	var replaced atomic.Pointer[string]
	return func(ctx context.Context, path string, parameters url.Values, _ string) (*http.Response, error) {
		header := http.Header{"User-Agent": {program(parameters)}}
		if token := replaced.Load(); token != nil {
			header.Set("X-Consul-Token", *token)
		}
		response, err := c.Send(ctx, config, cli.Request{Method: http.MethodGet, Path: path, Query: parameters, Header: header})
		// The error for an invalid address wraps a url.Error too, and must stay whole.
		if fault, ok := err.(*url.Error); ok {
			return nil, fault.Err // omit the URL, which differs for each request
		}
		if err == nil && response.StatusCode == http.StatusForbidden {
			if token, err := c.Secret(); err == nil && token != "" { // the file can be empty while it is written
				replaced.Store(&token)
			}
		}
		return response, err
	}, nil
}

package runcmd

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/charset"
	"github.com/muster-sd/muster/agent/jobs"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func execCommand() *cli.Command {
	return &cli.Command{
		Name:      "exec",
		Summary:   "Run a command on many machines at once",
		Arguments: "COMMAND...",
		MinArgs:   1,
		MaxArgs:   -1,
		Details: `Agents run COMMAND as their own user, if their configuration says disable_remote_exec = false.
With - in its place, they run the script from standard input. What they print comes back line
by line after the name of the node. COMMAND is ended everywhere if you interrupt this one.

The exit code is 2 if COMMAND failed on a node, or did not end there, and 1 if none ran it.`,
		Examples: []cli.Example{
			{Description: "On every machine", Line: "muster exec uptime"},
			{Description: "Where a service runs, for a minute at most", Line: "muster exec -service='^web$' -timeout=1m systemctl reload nginx"},
			{Description: "A script", Line: "muster exec -node='^db' - < check.sh"},
		},
		New: func() cli.Runner { return &execRunner{} },
	}
}

type execRunner struct {
	connection    cli.Connection
	event         api.UserEvent
	prefix        string
	shell         bool
	wait, ignored time.Duration
	timeout       time.Duration
	verbose       bool
}

func (r *execRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	flags.StringVar(&r.event.NodeFilter, "node", "", "Only on nodes whose name matches this regular `expression`.")
	flags.StringVar(&r.event.ServiceFilter, "service", "", "Only on nodes with a service whose name matches this regular `expression`.")
	flags.StringVar(&r.event.TagFilter, "tag", "", "Only where a tag of such a service matches this regular `expression`.")
	flags.StringVar(&r.prefix, "prefix", jobs.EventName, "What the `keys` begin with that agents find the command in, and answer by.")
	flags.BoolVar(&r.shell, "shell", true, "Have a shell run COMMAND, as one line. With -shell=false it is run as it stands.")
	flags.DurationVar(&r.wait, "wait", 2*time.Second, "How `long` after the last node began another one may begin.")
	flags.DurationVar(&r.ignored, "wait-repl", 0, "Accepted and ignored: agents always find the command.")
	flags.DurationVar(&r.timeout, "timeout", 0, "How `long` COMMAND may take before it is ended everywhere. By default, as long as it does.")
	flags.BoolVar(&r.verbose, "verbose", false, "Tell which nodes begin and end.")
}

func (r *execRunner) Run(streams cli.Streams, args []string) error {
	r.prefix = strings.TrimRight(r.prefix, "/")
	switch {
	case r.event.TagFilter != "" && r.event.ServiceFilter == "":
		return errors.New("-tag needs -service: it is about the tags of a service")
	case r.prefix == "" || strings.HasPrefix(r.prefix, "/"):
		return errors.New("-prefix must not be empty, nor begin with a slash")
	case r.wait <= 0 || r.timeout < 0:
		return errors.New("-wait must be more than 0s, and -timeout not be negative")
	}
	job, err := r.job(streams.In, args)
	if err != nil {
		return err
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	cli.IgnoreSignals() // what runs is ended, too, if nobody reads the output any more
	ctx, stop := streams.UntilInterrupted(fatalSignals()...)
	defer stop()
	if r.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.timeout)
		defer cancel()
	}
	session, err := openLockSession(ctx, client, "muster exec")
	if err != nil {
		return fmt.Errorf("cannot create a session for the command: %w", err)
	}
	at := jobs.Event{Prefix: r.prefix, Session: session.id}
	defer r.forget(at.Root())
	defer session.close(nil)
	if err := r.send(session, at, job); err != nil {
		return err
	}
	return r.follow(streams, session, at.Root())
}

// job is what agents are to run.
func (r *execRunner) job(in io.Reader, args []string) (*jobs.Job, error) {
	job := &jobs.Job{Wait: execSign}
	switch {
	case args[0] == "-" && len(args) > 1:
		return nil, fmt.Errorf("nothing can follow -, but %q does: the script comes from standard input, without arguments", args[1])
	case args[0] == "-":
		script, err := cli.ReadLimited(charset.NewReader(in), cli.MaxData)
		if err == nil && len(script) == 0 {
			err = errors.New("it is empty")
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read a script from standard input: %w", err)
		}
		job.Script = script
	case r.shell:
		job.Command = strings.Join(args, " ")
	default:
		job.Args = args
	}
	return job, nil
}

// send puts the job where agents find it, and tells them so.
func (r *execRunner) send(session *lockSession, at jobs.Event, job *jobs.Job) error {
	value, err := json.Marshal(job)
	if err != nil {
		return err
	}
	options := (&api.WriteOptions{}).WithContext(session.ctx)
	switch held, _, err := session.client.KV().Acquire(&api.KVPair{Key: at.Root() + "job", Value: value, Session: session.id}, options); {
	case err != nil:
		return fmt.Errorf("cannot write the command to %s: %w", at.Prefix, err)
	case !held:
		return fmt.Errorf("cannot write the command to %s: its session is over", at.Prefix)
	}
	r.event.Name = jobs.EventName
	if r.event.Payload, err = json.Marshal(at); err != nil {
		return err
	}
	if _, _, err := session.client.Event().Fire(&r.event, options); err != nil {
		return fmt.Errorf("cannot tell the agents of the command: %w", err)
	}
	return nil
}

// forget takes what nodes answered out of the history of the servers. It is gone from the keys with
// the session, and if this fails, the history drops it later by itself.
func (r *execRunner) forget(root string) {
	ctx, cancel := context.WithTimeout(context.Background(), lockClose)
	defer cancel()
	config, err := r.connection.Config()
	if err != nil {
		return
	}
	request, err := r.connection.NewRequest(ctx, config, http.MethodDelete, "/v1/kv/"+cli.EscapePath(root), url.Values{"recurse": {""}, "purge": {""}}, nil)
	if err != nil {
		return
	}
	if response, err := config.HttpClient.Do(request); err == nil {
		response.Body.Close()
	}
}

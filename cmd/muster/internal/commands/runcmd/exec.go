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

	"github.com/muster-sd/muster/agent/local/remoteexec"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/text/charset"
)

func execCommand() *cli.Command {
	return &cli.Command{
		Name:      "exec",
		Summary:   "Run a command on remote nodes",
		Arguments: "COMMAND...",
		MinArgs:   1,
		MaxArgs:   -1,
		Details: `Agents with disable_remote_exec = false run COMMAND as the agent's user. If COMMAND is
-, they run the script from standard input. Each line of output is prefixed with the
node name. Interrupting this command terminates COMMAND on all nodes.

Exits with 2 if COMMAND failed or did not finish on a node, and with 1 if no node ran
it.`,
		Examples: []cli.Example{
			{Description: "Run on every node", Line: "muster exec uptime"},
			{Description: "Run on the nodes of a service, with a timeout", Line: "muster exec -service='^web$' -timeout=1m systemctl reload nginx"},
			{Description: "Run a script", Line: "muster exec -node='^db' - < check.sh"},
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
	r.connection.DefineServer(flags)
	defineFilters(flags, &r.event)
	flags.StringVar(&r.prefix, "prefix", remoteexec.EventName, "The KV `prefix` that stores the job and its output.")
	flags.BoolVar(&r.shell, "shell", true, "Run COMMAND with $SHELL, or /bin/sh if that is unset. With -shell=false, execute it directly.")
	flags.DurationVar(&r.wait, "wait", 2*time.Second, "How long to wait for more nodes after the latest acknowledgment.")
	flags.DurationVar(&r.ignored, "wait-repl", 0, "Accepted for Consul compatibility and ignored.")
	flags.DurationVar(&r.timeout, "timeout", 0, "Terminate COMMAND on all nodes after this `duration`. Default: no timeout.")
	flags.BoolVar(&r.verbose, "verbose", false, "Report when each node starts and finishes.")
}

func (r *execRunner) Run(streams cli.Streams, args []string) error {
	r.prefix = strings.TrimRight(r.prefix, "/")
	switch {
	case r.event.TagFilter != "" && r.event.ServiceFilter == "":
		return errors.New("-tag requires -service")
	case r.prefix == "" || strings.HasPrefix(r.prefix, "/"):
		return errors.New("-prefix must not be empty or begin with a slash")
	case r.wait <= 0 || r.timeout < 0:
		return errors.New("-wait must be positive and -timeout must not be negative")
	}
	job, err := r.job(streams.In, args)
	if err != nil {
		return err
	}
	clients, err := connect(&r.connection)
	if err != nil {
		return err
	}
	// If SIGPIPE killed this process, it could not cancel the commands on the remote nodes.
	cli.IgnoreSignals()
	ctx, stop := streams.UntilInterrupted(fatalSignals()...)
	defer stop()
	if r.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.timeout)
		defer cancel()
	}
	session, err := openLockSession(ctx, clients, "muster exec", r.connection.Datacenter != "")
	if err != nil {
		return fmt.Errorf("cannot create a session for the command: %w", err)
	}
	at := remoteexec.Event{Prefix: r.prefix, Session: session.id}
	defer r.purgeHistory(at.Root())
	defer session.close()
	if err := r.send(session, at, job); err != nil {
		return err
	}
	return r.follow(streams, session, at.Root())
}

// job builds the job from the arguments or standard input.
func (r *execRunner) job(in io.Reader, args []string) (*remoteexec.Job, error) {
	job := &remoteexec.Job{Wait: heartbeatPeriod}
	switch {
	case args[0] == "-" && len(args) > 1:
		return nil, fmt.Errorf("unexpected argument %q: a script from standard input takes no arguments", args[1])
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

// send stores the job in the KV store and announces it with an event.
func (r *execRunner) send(session *lockSession, at remoteexec.Event, job *remoteexec.Job) error {
	value, err := json.Marshal(job)
	if err != nil {
		return err
	}
	options := (&api.WriteOptions{}).WithContext(session.ctx)
	switch held, _, err := session.client.KV().Acquire(&api.KVPair{Key: at.Root() + "job", Value: value, Session: session.id}, options); {
	case err != nil:
		return fmt.Errorf("cannot write the command to %s: %w", at.Prefix, err)
	case !held:
		return fmt.Errorf("cannot write the command to %s: the session was invalidated", at.Prefix)
	}
	r.event.Name = remoteexec.EventName
	r.event.Payload, err = json.Marshal(at)
	if err != nil {
		return err
	}
	if _, _, err := session.client.Event().Fire(&r.event, options); err != nil {
		return fmt.Errorf("cannot send the command to the agents: %w", err)
	}
	return nil
}

// purgeHistory removes the job's output from the history of the KV store. The keys themselves are
// deleted when the session is destroyed. Errors are ignored, because the history expires anyway.
func (r *execRunner) purgeHistory(root string) {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	config, err := r.connection.Config()
	if err != nil {
		return
	}
	purge := cli.Request{Method: http.MethodDelete, Path: "/v1/kv/" + cli.EscapePath(root), Query: url.Values{"recurse": {""}, "purge": {""}}}
	if response, err := r.connection.Send(ctx, config, purge); err == nil {
		response.Body.Close()
	}
}
